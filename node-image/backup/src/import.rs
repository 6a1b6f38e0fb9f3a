//! Copies a live Redis or Valkey, and follows it until a cutover.
//!
//! One thread serves all primaries of the source in turn, each through a [`Feed`]. Any error, and
//! any change of the source's topology, ends the attempt, and the next one copies everything again.

mod compare;
mod cutover;
mod preflight;
mod psync;
mod route;
mod scan;
mod source;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::ImportJob;

use crate::error::{Reason, Result};
use crate::meter::Meter;
use crate::target::Target;
use source::{Primary, Source};

/// A way to copy and follow one primary.
trait Feed {
    /// Does a bounded amount of work. False if there was none.
    fn step(&mut self, primary: &mut Primary, target: &mut Target, meter: &Meter) -> Result<bool>;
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
    fn libraries(&self, primary: &mut Primary) -> Result<Vec<Arc<[u8]>>>;
}

pub(crate) struct Import<'a> {
    source: Source<'a>,
    primaries: Vec<Primary>,
    /// For the first primaries. One is copied at a time, so that no fork waits for the others.
    feeds: Vec<Box<dyn Feed>>,
    target: &'a mut Target,
    meter: &'a Meter,
    /// The length of the source's pause in seconds, and when it was last renewed.
    paused: Option<(u32, Instant)>,
}

impl<'a> Import<'a> {
    pub(crate) fn begin(
        job: &'a ImportJob,
        target: &'a mut Target,
        meter: &'a Meter,
    ) -> Result<Self> {
        let mut source = Source::new(job)?;
        let mut primaries = source.primaries()?;
        let keys = preflight::check(&mut primaries, target)?;
        target.clear()?;
        meter.start(keys, format!("copying {}", job.address));
        Ok(Self { source, primaries, feeds: Vec::new(), target, meter, paused: None })
    }

    fn is_copied(&self) -> bool {
        self.feeds.len() == self.primaries.len() && self.feeds.iter().all(|feed| feed.is_copied())
    }

    /// Copies and follows for some time.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result {
        let started = Instant::now();
        while started.elapsed() < time {
            if let Some(primary) = self.primaries.get_mut(self.feeds.len())
                && self.feeds.iter().all(|feed| feed.is_copied())
            {
                self.feeds.push(match psync::Psync::start(&self.source, primary)? {
                    Some(feed) => Box::new(feed),
                    None => Box::new(scan::Scan::start(&self.source, primary)?),
                });
            }
            if !self.step()? {
                self.target.flush()?;
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<bool> {
        if let Some((seconds, _)) =
            self.paused.filter(|(_, since)| since.elapsed().as_millis() > 250)
        {
            self.pause(seconds)?;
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
        if !self.source.is_unchanged(&mut self.primaries)? {
            return Reason::SourceUnavailable
                .fail("the source has failed over or is resharding; copying again");
        }
        self.set_goals(false)?;
        self.run_for(Duration::from_millis(5))?;
        let lag: u64 = self.feeds.iter().map(|feed| feed.lag().0).sum();
        Ok(self
            .feeds
            .first()
            .filter(|_| self.is_copied())
            .map(|feed| format!("{lag} {}", feed.lag().1)))
    }
}
