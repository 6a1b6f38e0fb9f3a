//! Ends an import: drains the source, checks that its writers have stopped, and compares contents.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::Cutover;

use super::Import;
use super::compare::{extra_destinations, is_same};
use super::pause::Pause;
use super::scan::Scan;
use crate::error::{Error, Reason, Result};
use crate::meter::{date, now_ms};
use crate::scratch::shown;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// For this long the source must have no writes. Meanwhile a sample of its keys is compared.
const QUIET: Duration = Duration::from_millis(300);

/// A summary, or why the import goes on.
type Verdict = std::result::Result<String, Refusal>;

/// Why the import goes on instead of cutting over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the import did not catch up within 30 s; wait until its lag is small")]
    Behind,
    #[error("the source still receives writes; stop its writers first")]
    Written,
    #[error(
        "failed to pause the source: {0}. Stop its writers instead, and cut over without \
         --pause-source"
    )]
    Unpaused(Error),
}

/// How the copy differs from the source.
#[derive(Debug, thiserror::Error)]
enum Difference {
    #[error("the source has {0} keys and this cluster {1}")]
    Count(u64, u64),
    #[error("the key {0} differs from the source")]
    Key(String),
}

impl Import<'_> {
    pub(crate) fn cut_over(&mut self, request: &Cutover) -> Result<Verdict> {
        self.foreign.is_pinned = true;
        let verdict = self.pause_and_finish(request);
        self.foreign.is_pinned = false;
        verdict
    }

    fn pause_and_finish(&mut self, request: &Cutover) -> Result<Verdict> {
        if request.pause_seconds == 0 {
            return self.finish(request.full);
        }
        let verdict = match self.start_pause(request.pause_seconds) {
            Ok(()) => self.finish(request.full),
            Err(error) => Ok(Err(Refusal::Unpaused(error))),
        };
        if let Some(pause) = self.pause.take().filter(|_| !matches!(verdict, Ok(Ok(_)))) {
            pause.cancel(&self.foreign.source, &mut self.foreign.primaries);
        }
        verdict
    }

    fn start_pause(&mut self, seconds: u32) -> Result {
        let pause = Pause::plan(&mut self.foreign.source, &mut self.foreign.primaries, seconds)?;
        self.pause.insert(pause).start(&mut self.foreign.primaries)
    }

    fn finish(&mut self, is_full: bool) -> Result<Verdict> {
        // Without writers, keys can only expire. So the target's count lies between these two.
        let keys_max = self.source_keys()?;
        let Some(writes) = self.drain(true)? else { return Ok(Err(Refusal::Behind)) };
        let (keys, keys_min, started) = (self.target.keys()?, self.source_keys()?, Instant::now());
        // The source also counts keys in other nodes' slots, and expired ones while it is paused.
        // A proxy may count too few. Then each key of the copy must turn out to be equal.
        let is_full = is_full
            || !(keys_min..=keys_max).contains(&keys)
            || self.foreign.record.doubts.is_uncertain
            || !self.scans.iter().flatten().all(Scan::is_reliable);
        let compared = self.compare(is_full, writes)?;
        self.run_for(QUIET.saturating_sub(started.elapsed()))?;
        if let Some(why) =
            self.unrest(writes)?.or((keys_min > keys_max).then_some(Refusal::Written))
        {
            return Ok(Err(why));
        }
        self.foreign.source.confirm(&mut self.foreign.primaries)?;
        let left = self.target.keys()?;
        let counted = compared.and_then(|equal| {
            (keys <= keys_max || left <= equal)
                .then_some(equal)
                .ok_or(Difference::Count(equal, left))
        });
        let compared = counted.map_err(|difference| {
            Reason::ContentMismatch
                .error(format!("{difference}; copying again, then repeat the cutover"))
        })?;
        self.check()?;
        self.compare_definitions()?;
        let mut summary =
            format!("imported {} keys and compared {compared}", self.target.finish()?);
        // The wait for the new replicas can outlast a short pause.
        if let Some(pause) = &mut self.pause
            && let Err(error) = pause.seal(&mut self.foreign.source, &mut self.foreign.primaries)
        {
            return Ok(Err(Refusal::Unpaused(error)));
        }
        if let Some(why) = self.unrest(writes)? {
            return Ok(Err(why));
        }
        self.foreign.source.check(&mut self.foreign.primaries)?;
        if let Some(pause) = &self.pause {
            summary += &format!("; the source accepts writes again at {}", date(pause.until_ms()));
        }
        Ok(Ok(summary))
    }

    /// Why the source cannot count as quiet since it had made this many writes.
    fn unrest(&mut self, writes: u64) -> Result<Option<Refusal>> {
        Ok(self
            .drain(false)?
            .map_or(Some(Refusal::Behind), |now| (now != writes).then_some(Refusal::Written)))
    }

    fn source_keys(&mut self) -> Result<u64> {
        self.foreign
            .primaries
            .iter_mut()
            .try_fold(0, |sum, one| Ok(one.info()?.keys().saturating_add(sum)))
    }

    fn writes(&self) -> u64 {
        self.scans.iter().flatten().map(Scan::writes).sum::<u64>() + self.foreign.writes()
    }

    /// Applies all that the source has done so far, and counts its writes. `None` after a timeout.
    pub(crate) fn drain(&mut self, is_final: bool) -> Result<Option<u64>> {
        self.set_goals(is_final)?;
        let started = Instant::now();
        while self.lag().0 > 0 && self.is_following() {
            if started.elapsed() > DRAIN_TIMEOUT {
                return Ok(None);
            }
            self.streams.last_step = None;
            self.run_for(Duration::from_millis(1))?;
        }
        Ok(self.is_following().then(|| self.writes()))
    }

    /// The number of equal keys, or the first difference. SCAN's order makes its start a sample.
    fn compare(
        &mut self,
        is_full: bool,
        writes: u64,
    ) -> Result<std::result::Result<u64, Difference>> {
        let (mut equal, time) = (0, QUIET / self.foreign.primaries.len() as u32);
        for index in 0..self.foreign.primaries.len() {
            let (mut cursor, started) =
                (self.foreign.primaries[index].start_scan()?, Instant::now());
            while (is_full || started.elapsed() < time)
                && self.writes() == writes
                && let Some((db, keys)) = self.foreign.primaries[index].scan(&mut cursor)?
            {
                match self.compare_keys(index, db, &keys)? {
                    Ok(count) => equal += count,
                    Err(difference) => return Ok(Err(difference)),
                }
                self.step()?;
            }
        }
        Ok(Ok(equal))
    }

    /// The same for some keys of one primary.
    fn compare_keys(
        &mut self,
        index: usize,
        db: usize,
        keys: &[Vec<u8>],
    ) -> Result<std::result::Result<u64, Difference>> {
        let (mut equal, mut differing, mut extra_rules) = (0, None, Vec::new());
        self.target.fetch_groups(db, keys, |target, keys, copies| {
            self.foreign.primaries[index].dump(db, keys, |key, original, _| {
                let Some(original @ (value, expiry_ms)) = &original else { return Ok(()) };
                equal += 1;
                match copies.get(key) {
                    Some(copy)
                        if is_same(original, copy, now_ms())
                            && let Some(extra) = extra_destinations(value, &copy.0) =>
                    {
                        extra_rules.extend(extra.into_iter().map(|other| (key.to_vec(), other)));
                    }
                    None if self
                        .scans
                        .as_mut()
                        .is_some_and(|all| all[index].adopt(db, key, value)) =>
                    {
                        target.put_whole(db, key, value, *expiry_ms)?;
                    }
                    _ => differing = Some(key.to_vec()),
                }
                Ok(())
            })
        })?;
        for (key, destination) in extra_rules {
            let links = self.target.stored_links(db, &[destination])?;
            if links.iter().any(|links| links.source.as_ref() == Some(&key)) {
                differing = Some(key);
            }
        }
        Ok(differing.map_or(Ok(equal), |key| Err(Difference::Key(shown(&[&key])))))
    }
}
