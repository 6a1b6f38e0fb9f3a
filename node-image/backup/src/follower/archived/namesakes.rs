//! Notices that the source of an archive was created again.
//!
//! The new cluster writes to another directory, and the old one just looks idle. Two clusters of
//! one name can also run side by side, so a namesake counts only until our archive goes on.

use std::collections::BTreeMap;

use crate::error::{Error, Reason};

/// A source that gets writes uploads more often.
const LIST_INTERVAL_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Namesakes {
    /// The time of the last listing, and the end of our archive then.
    listed: Option<(i64, i64)>,
    /// By directory, the end of our archive when it appeared. `None` until a listing has succeeded.
    seen: Option<BTreeMap<String, i64>>,
    /// One that appeared at about the end of our archive, which then stood still for an interval.
    successor: Option<String>,
}

impl Namesakes {
    /// The archive in the directory `followed` ends at `last_ms`. `list` gives the store's
    /// directories, unless it fails.
    pub(super) fn doubt(
        &mut self,
        (followed, last_ms): (&str, i64),
        now_ms: i64,
        list: impl FnOnce() -> Option<Vec<String>>,
    ) -> Option<Error> {
        let is_still = self.listed.is_some_and(|(_, listed_ms)| listed_ms == last_ms);
        if self.listed.is_none_or(|(at_ms, _)| at_ms.abs_diff(now_ms) >= LIST_INTERVAL_MS) {
            let mut seen = self.seen.iter().flatten().filter(|_| is_still);
            let newer = seen.find(|(_, since_ms)| since_ms.abs_diff(last_ms) < LIST_INTERVAL_MS);
            (self.successor, self.listed) = (newer.map(|it| it.0.clone()), Some((now_ms, last_ms)));
            let since_ms = if self.seen.is_some() { last_ms } else { i64::MIN };
            if let Some(all) = list() {
                let seen = self.seen.get_or_insert_default();
                for other in all.into_iter().filter(|other| is_namesake(other, followed)) {
                    seen.entry(other).or_insert(since_ms);
                }
            }
        }
        let other = self.successor.as_ref().filter(|_| is_still)?;
        Some(Reason::SourceChanged.error(format!(
            "the source seems to have been created again: {other} is new in the store, and \
             {followed} has had no write since. If so, set spec.standby.archive.cluster to the new \
             directory, or keep the data with a forced promotion. If not, write a key to the source"
        )))
    }
}

fn is_namesake(one: &str, other: &str) -> bool {
    one != other && one.rsplit_once('.').map(|it| it.0) == other.rsplit_once('.').map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_namesake_beside_a_silent_archive_is_a_doubt() {
        let mut namesakes = Namesakes::default();
        let steps = [
            (0, None, false),
            (0, Some("a.b.0"), false),
            (0, Some("c.b.2"), false),
            (0, Some("a.b.2"), false),
            (3, Some("a.b.2"), false),
            (3, None, true),
            (55, Some("a.b.2"), false),
            (55, Some("a.b.2"), false),
        ];
        for (step, (last_s, other, is_doubt)) in (0..).zip(steps) {
            let list = || other.map(|other| vec!["a.b.1".to_owned(), other.to_owned()]);
            let doubt = namesakes.doubt(("a.b.1", last_s * 1000), step * 10_000, list);
            assert_eq!(doubt.is_some(), is_doubt, "step {step}");
        }
    }
}
