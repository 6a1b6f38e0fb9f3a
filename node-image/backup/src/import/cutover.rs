//! Ends an import: drains the source, checks that its writers have stopped, and compares contents.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::Cutover;

use super::Import;
use super::compare::is_same;
use crate::error::{Reason, Result};
use crate::meter::{date, now_ms};
use crate::scratch::shown;
use crate::target::Sink;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// For this long the source must have no writes. Meanwhile a sample of its keys is compared.
const QUIET: Duration = Duration::from_millis(300);
const BEHIND: &str = "the import did not catch up within 30 s; wait until its lag is small";

/// A summary, or why the import goes on.
type Verdict = std::result::Result<String, String>;

impl Import<'_> {
    pub(crate) fn cut_over(&mut self, request: &Cutover) -> Result<Verdict> {
        if !self.is_copied() {
            return Ok(Err("the first copy is not complete yet".to_owned()));
        }
        if request.pause_seconds == 0 {
            return self.finish(request.full);
        }
        let verdict = match self.pause(request.pause_seconds) {
            Ok(()) => self.finish(request.full),
            Err(error) => Ok(Err(format!("failed to pause the source: {error}"))),
        };
        self.paused = None;
        for primary in self.primaries.iter_mut().filter(|_| !matches!(verdict, Ok(Ok(_)))) {
            // The pause also ends by itself.
            let _ = primary.server.try_call(&["CLIENT", "UNPAUSE"]);
        }
        verdict
    }

    /// Starts or renews the pause of the source's writers.
    pub(super) fn pause(&mut self, seconds: u32) -> Result {
        self.paused = Some((seconds, Instant::now()));
        let pause = ["CLIENT", "PAUSE", &format!("{seconds}000"), "WRITE"];
        self.primaries.iter_mut().try_for_each(|one| one.server.call(&pause).map(drop))
    }

    fn finish(&mut self, is_full: bool) -> Result<Verdict> {
        // Without writers, keys can only expire. So the target's count lies between these two.
        let keys_max = self.source_keys()?;
        let Some(writes) = self.drain(true)? else { return Ok(Err(BEHIND.to_owned())) };
        let (keys, keys_min, started) = (self.target.keys()?, self.source_keys()?, Instant::now());
        // The source also counts keys in other nodes' slots, and expired ones while it is paused.
        let is_full =
            is_full || keys < keys_min || self.feeds.iter().any(|feed| !feed.is_reliable());
        let compared = self.compare(is_full, writes)?;
        self.run_for(QUIET.saturating_sub(started.elapsed()))?;
        match self.drain(false)? {
            None => return Ok(Err(BEHIND.to_owned())),
            Some(now) if now != writes || keys_min > keys_max => {
                return Ok(Err(
                    "the source still receives writes; stop its writers first".to_owned()
                ));
            }
            Some(_) => drop(self.check()?),
        }
        let counted = if keys <= keys_max {
            compared
        } else {
            Err(format!("the source has {keys_min} keys and this cluster {keys}"))
        };
        let compared = counted.map_err(|difference| {
            Reason::ContentMismatch
                .error(format!("{difference}; copying again, then repeat the cutover"))
        })?;
        for (feed, primary) in self.feeds.iter().zip(&mut self.primaries) {
            feed.libraries(primary)?.iter().try_for_each(|source| self.target.library(source))?;
        }
        let mut summary =
            format!("imported {} keys and compared {compared}", self.target.finish()?);
        if let Some((seconds, since)) = self.paused {
            let until_ms =
                now_ms() - since.elapsed().as_millis() as i64 + i64::from(seconds) * 1000;
            summary += &format!("; the source accepts writes again at {}", date(until_ms));
        }
        Ok(Ok(summary))
    }

    fn source_keys(&mut self) -> Result<u64> {
        self.primaries.iter_mut().map(|one| Ok(one.info()?.databases().values().sum::<u64>())).sum()
    }

    fn writes(&self) -> u64 {
        self.feeds.iter().map(|feed| feed.writes()).sum()
    }

    /// Applies all that the source has done so far, and counts its writes. `None` after a timeout.
    fn drain(&mut self, is_final: bool) -> Result<Option<u64>> {
        self.set_goals(is_final)?;
        let started = Instant::now();
        while self.feeds.iter().any(|feed| feed.lag().0 > 0) {
            if started.elapsed() > DRAIN_TIMEOUT {
                return Ok(None);
            }
            self.run_for(Duration::from_millis(1))?;
        }
        Ok(Some(self.writes()))
    }

    /// The number of equal keys, or the first difference. SCAN's order makes its start a sample.
    fn compare(&mut self, is_full: bool, writes: u64) -> Result<std::result::Result<u64, String>> {
        let (mut equal, time) = (0, QUIET / self.primaries.len() as u32);
        for index in 0..self.primaries.len() {
            let (mut cursor, started) = (self.primaries[index].start_scan()?, Instant::now());
            while (is_full || started.elapsed() < time)
                && self.writes() == writes
                && let Some((db, keys)) = self.primaries[index].scan(&mut cursor)?
            {
                let (mut copies, mut difference) =
                    (self.target.fetch(db, &keys)?.into_iter(), None);
                self.primaries[index].dump(db, &keys, |key, original, _| {
                    match (original, copies.next().flatten()) {
                        (None, _) => {}
                        (Some(original), Some(copy)) if is_same(&original, &copy, now_ms()) => {
                            equal += 1;
                        }
                        _ => {
                            difference =
                                Some(format!("the key {} differs from the source", shown(&[key])));
                        }
                    }
                    Ok(())
                })?;
                if let Some(difference) = difference {
                    return Ok(Err(difference));
                }
                self.step()?;
            }
        }
        Ok(Ok(equal))
    }
}
