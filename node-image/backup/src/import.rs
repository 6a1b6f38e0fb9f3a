//! Copies a live Redis or Valkey, and follows it until a cutover.
//!
//! One thread serves all primaries of the source in turn, each through a [`Feed`]. After an error
//! or a failover, replication streams are resumed if possible. Otherwise the attempt ends. The next
//! one changes the copy only once the source has passed the check for lost data and is delivering.
//! It writes over a complete copy, because the source may be lost before the new one is complete.

mod compare;
mod cutover;
mod expiry;
mod locate;
mod loss;
mod pause;
mod preflight;
mod psync;
mod record;
mod route;
mod scan;
mod search;
mod series;
mod source;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_search::Catalog;
use holdfast_store::value::Value;
use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::slot::SlotSet;

use crate::error::Result;
use crate::meter::{Meter, date, now_ms};
use crate::net::{Sockets, random_id};
use crate::target::Target;
use locate::Source;
pub(crate) use locate::Source as Locator;
use loss::Census;
use pause::Pause;
pub(crate) use record::Record;
use record::SourceShard;
pub(crate) use route::{Keys, number};
use source::Primary;

const IDLE: Duration = Duration::from_millis(2);
const RECORD_AGE_MS_MAX: i64 = 60_000;

/// A way to copy and follow one primary.
trait Feed {
    /// Does a bounded amount of work. False if there was none.
    fn step(&mut self, primary: &mut Primary, target: &mut Target, meter: &Meter) -> Result<bool>;
    /// Whether the primary is sending its data. Until then, a step writes nothing.
    fn is_delivering(&self) -> bool {
        true
    }
    /// Whether [`Feed::resume`] can succeed.
    fn is_resumable(&self) -> bool {
        false
    }
    /// Continues where it has stopped, with this primary. False if that needs a new copy.
    fn resume(&mut self, _: &Source<'_>, _: &mut Primary) -> Result<bool> {
        Ok(false)
    }
    /// Whether the first copy is complete.
    fn is_copied(&self) -> bool;
    /// Makes [`Feed::lag`] count everything that the primary has done so far.
    fn set_goal(&mut self, primary: &mut Primary, is_final: bool) -> Result;
    /// What is left to reach the goal, and its unit.
    fn lag(&self) -> (u64, &'static str);
    /// How many changes it has seen that cannot be expirations.
    fn writes(&self) -> u64;
    /// False if it may have missed changes.
    fn is_reliable(&self) -> bool;
    /// Whether such a key can be created unnoticed. If so, the feed follows it from now on.
    fn adopt(&mut self, _db: usize, _key: &[u8], _: &Value) -> bool {
        false
    }
    fn libraries(&self) -> Vec<Arc<[u8]>>;
}

pub(crate) struct Import<'a> {
    source: Source<'a>,
    primaries: Vec<Primary>,
    /// For the first primaries. One is copied at a time, so that no fork waits for the others.
    feeds: Vec<Box<dyn Feed>>,
    target: &'a mut Target,
    meter: &'a Meter,
    census: Census,
    /// Describes what the target holds. Until [`Import::replace_copy`], that is an earlier copy.
    pub(crate) record: Record,
    /// The libraries in the target. The first one is the record.
    libraries: Vec<Arc<[u8]>>,
    /// Those of the copy that is being overwritten.
    older_libraries: Vec<Arc<[u8]>>,
    older_catalog: Catalog,
    /// What the progress says.
    activity: String,
    pause: Option<Pause>,
}

impl<'a> Import<'a> {
    /// Finds and checks the source, and changes nothing.
    pub(crate) fn connect(
        job: &'a ImportJob,
        record: Record,
        sockets: &'a Sockets,
        target: &'a mut Target,
        meter: &'a Meter,
    ) -> Result<Self> {
        let peers = if record.address == job.address { record.peers.clone() } else { Vec::new() };
        let mut source = Source::new(job, peers, sockets);
        let mut primaries = source.primaries()?;
        let census = preflight::check(&mut primaries, target)?;
        Ok(Self {
            source,
            primaries,
            feeds: Vec::new(),
            target,
            meter,
            census,
            record,
            libraries: Vec::new(),
            older_libraries: Vec::new(),
            older_catalog: Catalog::default(),
            activity: String::new(),
            pause: None,
        })
    }

    /// Fails if the source may have lost data that the target holds.
    pub(crate) fn check_loss(&mut self) -> Result {
        let shards = self.source_shards()?;
        self.census.check(&self.record, &shards, self.target)?;
        let mut primaries = self.primaries.iter_mut();
        primaries.try_for_each(|one| loss::check_restart(&self.record, one, self.target))
    }

    /// Asks the first primary for its data, and waits briefly. True once it arrives.
    pub(crate) fn is_delivering(&mut self) -> Result<bool> {
        self.start_next()?;
        if !self.feeds.iter().all(|feed| feed.is_delivering()) && !self.step()? {
            std::thread::sleep(IDLE);
        }
        Ok(self.feeds.iter().all(|feed| feed.is_delivering()))
    }

    /// Begins to replace what the target holds. `recopy` is the user's consent that this uses up.
    pub(crate) fn replace_copy(&mut self, recopy: Option<String>) -> Result {
        // These connections have seen the keys, so the feed has not reached a restarted server.
        self.source.check(&mut self.primaries)?;
        let address = self.source.job.address.clone();
        // The status would otherwise hide why an import starts again and again.
        let after = self.meter.read().failure.map(|one| format!(" again, after: {}", one.message));
        self.activity = format!("copying {address}{}", after.unwrap_or_default());
        let old = &self.record;
        let is_given_up = recopy.is_some() && recopy != old.recopy || old.address != address;
        let has_older = old.can_open() && !is_given_up && self.target.keep()?;
        let id = if has_older { old.id.clone() } else { random_id()? };
        self.record = Record { id, has_older, recopy, address, ..Record::default() };
        if has_older {
            let stored = self.target.stored_libraries()?.into_iter().flatten();
            let others = stored.filter(|library| Record::parse(library).is_none());
            self.older_libraries = others.map(Arc::from).collect();
            self.older_catalog = self.target.stored_catalog()?;
        } else {
            self.target.clear()?;
        }
        self.meter.start(self.census.keys(&SlotSet::full()), self.activity.clone());
        self.update_record()
    }

    pub(crate) fn is_copied(&self) -> bool {
        self.feeds.len() == self.primaries.len() && self.feeds.iter().all(|feed| feed.is_copied())
    }

    fn start_next(&mut self) -> Result {
        if let Some(primary) = self.primaries.get_mut(self.feeds.len())
            && self.feeds.iter().all(|feed| feed.is_copied())
        {
            self.feeds.push(match psync::Psync::start(&self.source, primary)? {
                Some(feed) => Box::new(feed),
                None => Box::new(scan::Scan::start(&self.source, primary)?),
            });
        }
        Ok(())
    }

    /// Copies and follows for some time.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result {
        let started = Instant::now();
        while started.elapsed() < time {
            self.start_next()?;
            let is_busy = self.step()?;
            self.define_changes()?;
            if !is_busy {
                self.target.flush()?;
                std::thread::sleep(IDLE);
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<bool> {
        if let Some(pause) = &mut self.pause {
            pause.renew_if_due(&mut self.primaries)?;
        }
        let mut is_busy = false;
        for (feed, primary) in self.feeds.iter_mut().zip(&mut self.primaries) {
            is_busy |= feed.step(primary, self.target, self.meter)?;
        }
        Ok(is_busy)
    }

    fn set_goals(&mut self, is_final: bool) -> Result {
        self.feeds
            .iter_mut()
            .zip(&mut self.primaries)
            .try_for_each(|(feed, one)| feed.set_goal(one, is_final))
    }

    /// Fails if the source or the target has changed. Returns the lag once the first copy is done.
    pub(crate) fn check(&mut self) -> Result<Option<String>> {
        self.target.keys()?;
        self.source.check(&mut self.primaries)?;
        self.set_goals(false)?;
        self.run_for(Duration::from_millis(5))?;
        self.resolve_doubts()?;
        self.update_record()?;
        let lag: u64 = self.feeds.iter().map(|feed| feed.lag().0).sum();
        Ok(self
            .feeds
            .first()
            .filter(|_| self.record.is_whole)
            .map(|feed| format!("{lag} {}", feed.lag().1)))
    }

    fn source_shards(&mut self) -> Result<Vec<SourceShard>> {
        // A single shard is judged by the target's own count.
        let (is_copied, is_single) = (self.is_copied(), self.primaries.len() == 1);
        let shard = |primary: &mut Primary| {
            let info = primary.info()?;
            let keys = match (is_single, is_copied) {
                (false, true) => info.keys(),
                (false, false) if self.record.has_older => self.census.keys(&primary.slots),
                _ => 0,
            };
            let [history, process] = ["master_replid", "run_id"].map(|one| info.text(one).into());
            let slots = primary.slots.clone();
            Ok(SourceShard { slots, history, process, seen_ms: now_ms(), keys })
        };
        self.primaries.iter_mut().map(shard).collect()
    }

    fn update_record(&mut self) -> Result {
        let shards = self.source_shards()?;
        let is_close = |(a, b): (&SourceShard, &SourceShard)| {
            (&a.history, &a.process) == (&b.history, &b.process)
                && a.keys.abs_diff(b.keys) <= a.keys / 32
                && b.seen_ms - a.seen_ms < RECORD_AGE_MS_MAX
        };
        if self.record.shards.is_empty() || !self.record.shards.iter().zip(&shards).all(is_close) {
            self.record.shards = shards;
        }
        self.record.peers.clone_from(&self.source.peers);
        self.record.is_whole = self.is_copied();
        self.record.has_older &= !self.record.is_whole;
        self.save()
    }

    /// Writes the record and all that has been received, without asking the source.
    pub(crate) fn save(&mut self) -> Result {
        self.define()?;
        let mut sources = vec![self.record.library().into()];
        sources.extend(self.feeds.iter().flat_map(|feed| feed.libraries()));
        if self.record.has_older {
            sources.extend_from_slice(&self.older_libraries);
        }
        if sources != self.libraries {
            self.target.replace_libraries(&sources)?;
            self.libraries = sources;
        }
        self.target.flush()
    }

    pub(crate) fn is_resumable(&self) -> bool {
        self.record.is_whole && self.feeds.iter().all(|feed| feed.is_resumable())
    }

    /// Finds the source again, and continues each stream. False if that needs a new copy.
    pub(crate) fn resume(&mut self) -> Result<bool> {
        self.target.keys()?;
        let (mut found, mut primaries) = (self.source.primaries()?, Vec::new());
        for (feed, old) in self.feeds.iter_mut().zip(&self.primaries) {
            let Some(mut primary) = found.extract_if(.., |one| one.slots == old.slots).next()
            else {
                return Ok(false);
            };
            primary.search = old.search.clone();
            if !feed.resume(&self.source, &mut primary)? {
                return Ok(false);
            }
            primaries.push(primary);
        }
        tracing::info!("Resumed the replication streams.");
        self.primaries = primaries;
        Ok(true)
    }

    /// Ends a one-time copy, and returns its summary.
    pub(crate) fn finish_once(&mut self) -> Result<String> {
        self.source.confirm(&mut self.primaries)?;
        self.compare_definitions()?;
        let (keys, since) = (self.target.finish()?, date(self.meter.read().started_ms));
        Ok(format!("copied {keys} keys once; writes to the source since {since} may be missing"))
    }
}
