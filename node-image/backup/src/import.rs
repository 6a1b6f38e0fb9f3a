//! Copies a live Redis or Valkey, and follows it until a cutover.
//!
//! With PSYNC, the follower does that from the positions in the target, so a new attempt continues
//! where the last one ended. Without it, each primary has a [`Scan`], and an attempt starts over.
//! Either changes the copy only once the source has passed the check for lost data and is
//! delivering. It writes over a complete copy, because the source may be lost before the new one is
//! complete.

mod compare;
mod cutover;
mod expiry;
mod foreign;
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
mod streams;

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::slot::SlotSet;

use crate::error::{Error, Result};
use crate::follower::Destination;
use crate::meter::{Meter, date, now_ms};
use crate::net::{Sockets, random_id};
use crate::target::Target;
pub(crate) use foreign::Foreign;
use locate::Source;
pub(crate) use locate::Source as Locator;
use loss::Census;
use pause::Pause;
pub(crate) use record::Record;
use record::SourceShard;
pub(crate) use route::{Keys, number};
use scan::Scan;
use source::Primary;
use streams::Streams;

const IDLE: Duration = Duration::from_millis(2);
const RECORD_AGE_MS_MAX: i64 = 60_000;

pub(crate) struct Import<'a> {
    /// The source, and the record. Until [`Import::replace_copy`], that is of an earlier copy.
    foreign: Foreign<'a>,
    streams: Streams,
    /// Without PSYNC, for the first primaries. One is copied at a time.
    scans: Option<Vec<Scan>>,
    target: &'a mut Target,
    meter: &'a Meter,
    census: Census,
    /// What the progress says.
    activity: String,
    pause: Option<Pause>,
}

impl<'a> Import<'a> {
    pub(crate) fn new(
        job: &'a ImportJob,
        record: Record,
        sockets: &'a Sockets,
        target: &'a mut Target,
        meter: &'a Meter,
    ) -> Self {
        let peers = if record.address == job.address { record.peers.clone() } else { Vec::new() };
        Self {
            foreign: Foreign::for_import(Source::new(job, peers, sockets), record),
            streams: Streams::default(),
            scans: (job.scan_only || job.once).then(Vec::new),
            target,
            meter,
            census: Census::new(),
            activity: format!("following {}", job.address),
            pause: None,
        }
    }

    pub(crate) fn record(&mut self) -> &mut Record {
        &mut self.foreign.record
    }

    /// Continues at the target's positions. False if it has none of this source.
    pub(crate) fn resume(&mut self) -> Result<bool> {
        let address = &self.foreign.source.job.address;
        if self.scans.is_some()
            || !self.target.has_followed(address)?
            || self.foreign.record.address.is_empty()
        {
            return Ok(false);
        }
        self.foreign.record.address.clone_from(address);
        self.target.read_positions()?;
        self.foreign.read_target(self.target)?;
        self.streams.is_active = true;
        Ok(true)
    }

    /// Finds and checks the source for a new copy, and changes nothing.
    pub(crate) fn connect(&mut self) -> Result {
        self.foreign.primaries = self.foreign.source.primaries()?;
        self.preflight()
    }

    /// Fails if the source may have lost data that the target holds.
    pub(crate) fn check_loss(&mut self) -> Result {
        let shards = self.source_shards()?;
        let Foreign { record, primaries, .. } = &mut self.foreign;
        self.census.check(record, &shards, self.target)?;
        primaries.iter_mut().try_for_each(|one| loss::check_restart(record, one, self.target))
    }

    /// Asks the first primary for its data, and waits briefly. True once it arrives.
    pub(crate) fn is_delivering(&mut self) -> Result<bool> {
        if let Some((transfer, _)) = &mut self.streams.transfer {
            std::thread::sleep(IDLE);
            return self.foreign.poll(transfer);
        }
        if let (None, Some(first)) = (&self.scans, self.foreign.primaries.first()) {
            let (address, slots) = (first.server.address.clone(), first.slots.clone());
            self.streams.transfer = self.foreign.request(&address, &slots)?.map(|one| (one, false));
            self.scans = self.streams.transfer.is_none().then(Vec::new);
            return Ok(false);
        }
        self.start_next_scan().map(|()| true)
    }

    /// Begins to replace what the target holds. `recopy` is the user's consent that this uses up.
    pub(crate) fn replace_copy(&mut self, recopy: Option<String>) -> Result {
        // These connections have seen the keys, so the copy is not that of a restarted server.
        self.foreign.source.check(&mut self.foreign.primaries)?;
        let (old, address) = (&self.foreign.record, self.foreign.source.job.address.clone());
        let is_given_up = recopy.is_some() && recopy != old.recopy || old.address != address;
        let has_older = old.can_open() && !is_given_up;
        if has_older {
            self.target.keep()?;
        }
        let id = if has_older { old.id.clone() } else { random_id()? };
        self.foreign.record = Record { id, has_older, recopy, address, ..Record::default() };
        if !has_older {
            self.target.clear()?;
        }
        self.foreign.read_target(self.target)?;
        if self.scans.is_none() {
            self.target.read_positions()?;
            (self.streams.is_active, self.foreign.approved) = (true, SlotSet::full());
        }
        self.announce(&SlotSet::full());
        self.update_record()
    }

    /// Starts the progress of a copy of these slots.
    fn announce(&mut self, slots: &SlotSet) {
        // The status would otherwise hide why an import starts again and again.
        let cause = self.foreign.cause.take().map(|error| error.message);
        let cause = self.meter.read().failure.map(|one| one.message).or(cause);
        let after = cause.map_or_default(|cause| format!(" again, after: {cause}"));
        let is_all = *slots == SlotSet::full();
        let part = if is_all { String::new() } else { format!("{} slots of ", slots.len()) };
        self.activity = format!("copying {part}{}{after}", self.foreign.source.job.address);
        self.meter.start(self.census.keys(slots), self.activity.clone());
    }

    /// Whether no slot is in the middle of a copy, or has yet to get one.
    fn is_copied(&self) -> bool {
        match &self.scans {
            Some(scans) => {
                scans.len() == self.foreign.primaries.len() && scans.iter().all(Scan::is_copied)
            }
            None => self.target.positions().slots_where(|one| !one.is_partial) == SlotSet::full(),
        }
    }

    /// Whether every write of the source arrives.
    pub(crate) fn is_following(&self) -> bool {
        let Streams { stepped, transfer, .. } = &self.streams;
        let is_steady = stepped.gaps.is_empty() && stepped.hold.is_none() && transfer.is_none();
        self.is_copied()
            && (self.scans.is_some() || is_steady && self.foreign.followed() == SlotSet::full())
    }

    /// Whether the last error is that of a check, which says nothing against the copy.
    pub(crate) fn is_refused(&self) -> bool {
        self.streams.is_refused
    }

    /// Whether a primary has forbidden PSYNC after another had allowed it.
    pub(crate) fn is_forbidden(&self) -> bool {
        self.streams.is_forbidden
    }

    /// Why some slots do not advance for now.
    pub(crate) fn hold(&self) -> Option<&Error> {
        self.streams.stepped.hold.as_ref().map(|hold| &hold.error)
    }

    fn start_next_scan(&mut self) -> Result {
        if let Some(scans) = &mut self.scans
            && let Some(primary) = self.foreign.primaries.get_mut(scans.len())
            && scans.iter().all(Scan::is_copied)
        {
            scans.push(Scan::start(&self.foreign.source, primary)?);
        }
        Ok(())
    }

    /// Copies and follows for some time.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result {
        let started = Instant::now();
        while started.elapsed() < time {
            self.start_next_scan()?;
            if !self.step()? {
                self.target.flush()?;
                std::thread::sleep(IDLE);
            }
        }
        Ok(())
    }

    fn scans(&mut self) -> impl Iterator<Item = (&mut Scan, &mut Primary)> {
        self.scans.iter_mut().flatten().zip(&mut self.foreign.primaries)
    }

    fn step(&mut self) -> Result<bool> {
        if let Some(pause) = &mut self.pause {
            pause.renew_if_due(&mut self.foreign.primaries)?;
        }
        let Some(scans) = &mut self.scans else { return self.step_streams() };
        let mut is_busy = false;
        for (scan, primary) in scans.iter_mut().zip(&mut self.foreign.primaries) {
            is_busy |= scan.step(primary, self.target, self.meter)?;
        }
        Ok(is_busy)
    }

    /// Makes [`Import::lag`] count everything that the source has done so far.
    fn set_goals(&mut self, is_final: bool) -> Result {
        self.streams.last_step = None;
        self.scans().try_for_each(|(scan, primary)| scan.set_goal(primary, is_final))?;
        self.foreign.set_goals(is_final)
    }

    /// What is left to reach the goals, and its unit.
    fn lag(&self) -> (u64, &'static str) {
        match &self.scans {
            Some(scans) => (scans.iter().map(Scan::lag).sum(), "keys"),
            None => (self.foreign.lag(self.target), "bytes"),
        }
    }

    /// Fails if the target has changed, or the source of a scan. Returns the lag while it follows.
    pub(crate) fn check(&mut self) -> Result<Option<String>> {
        self.target.keys()?;
        if self.scans.is_some() {
            self.foreign.source.check(&mut self.foreign.primaries)?;
        }
        // The follower's next step reports a primary that fails.
        let is_lenient = self.scans.is_none() && !self.foreign.is_pinned;
        self.set_goals(false).or_else(|error| if is_lenient { Ok(()) } else { Err(error) })?;
        self.run_for(Duration::from_millis(5))?;
        let databases = self.target.databases();
        self.scans().try_for_each(|(_, primary)| primary.resolve_doubts(databases))?;
        self.update_record()?;
        let (lag, unit) = self.lag();
        Ok(self.is_following().then(|| format!("{lag} {unit}")))
    }

    fn source_shards(&mut self) -> Result<Vec<SourceShard>> {
        let (is_copied, has_older) = (self.is_copied(), self.foreign.record.has_older);
        let shard = |primary: &mut Primary| {
            let info = primary.info()?;
            // A single shard is judged by the target's own count.
            let keys = match (primary.slots == SlotSet::full(), is_copied) {
                (false, true) => info.keys(),
                (false, false) if has_older => self.census.keys(&primary.slots),
                _ => 0,
            };
            let [history, process] = ["master_replid", "run_id"].map(|one| info.text(one).into());
            let slots = primary.slots.clone();
            Ok(SourceShard { slots, history, process, seen_ms: now_ms(), keys })
        };
        self.foreign.primaries.iter_mut().filter(|one| !one.slots.is_empty()).map(shard).collect()
    }

    fn note_copied(&mut self) {
        let (is_whole, record) = (self.is_copied(), &mut self.foreign.record);
        (record.is_whole, record.has_older) = (is_whole, record.can_open() && !is_whole);
    }

    fn update_record(&mut self) -> Result {
        // The checks compare a new primary with the old one, so it is recorded only after them.
        let followed = self.foreign.followed().difference(&self.streams.stepped.gaps);
        let is_trusted = followed.union(&self.foreign.approved) == SlotSet::full();
        if self.scans.is_some() || is_trusted && self.hold().is_none() {
            let (shards, record) = (self.source_shards()?, &mut self.foreign.record);
            let is_close = |(a, b): (&SourceShard, &SourceShard)| {
                (&a.slots, &a.history, &a.process) == (&b.slots, &b.history, &b.process)
                    && a.keys.abs_diff(b.keys) <= a.keys / 32
                    && b.seen_ms - a.seen_ms < RECORD_AGE_MS_MAX
            };
            if record.shards.is_empty() || !record.shards.iter().zip(&shards).all(is_close) {
                record.shards = shards;
            }
            record.peers.clone_from(&self.foreign.source.peers);
        }
        self.note_copied();
        self.save()
    }

    /// Writes the record and all that has been received, without asking the source.
    pub(crate) fn save(&mut self) -> Result {
        match &self.scans {
            Some(scans) => {
                let libraries = scans.iter().flat_map(Scan::libraries).collect();
                let is_whole = !self.foreign.record.has_older;
                self.foreign.mirror(libraries, is_whole, self.target)?;
            }
            None if self.streams.is_active => self.foreign.mirror_streams(self.target)?,
            None => return Ok(()),
        }
        self.meter.update(|progress| progress.step = self.target.with_notices(&self.activity));
        self.target.flush()
    }

    /// Asks the source once more, and fails unless every primary of the target has the result.
    fn compare_definitions(&mut self) -> Result {
        let databases = self.target.databases();
        self.foreign.primaries.iter_mut().try_for_each(|one| one.ask_definitions(databases))?;
        self.save()?;
        self.target.check_catalogs()
    }

    /// Ends a one-time copy, and returns its summary.
    pub(crate) fn finish_once(&mut self) -> Result<String> {
        self.foreign.source.confirm(&mut self.foreign.primaries)?;
        self.compare_definitions()?;
        let (keys, since) = (self.target.finish()?, date(self.meter.read().started_ms));
        Ok(format!("copied {keys} keys once; writes to the source since {since} may be missing"))
    }
}
