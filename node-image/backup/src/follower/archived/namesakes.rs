//! Notices that the source of an archive was created again.
//!
//! The new cluster writes to another directory, and the old one just looks idle. Two clusters of
//! one name can also run side by side, so a namesake counts only until our archive goes on. All of
//! this is read from the store, so an agent that starts later comes to the same result.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::archive::Catalog;
use crate::error::{Error, Reason, Result};
use crate::format::CATALOG;
use crate::store::Store;

/// A source that gets writes uploads more often.
const LIST_INTERVAL_MS: i64 = 10_000;

#[derive(Default)]
pub(super) struct Namesakes {
    listed_ms: Option<i64>,
    /// By directory, the time of its first content.
    began_ms: BTreeMap<String, i64>,
}

impl Namesakes {
    /// The archive in the directory `followed` spans `archived_ms`. `list` gives the store's
    /// directories, and `began` the time of [`first_content_ms`], unless they fail.
    pub(super) fn doubt(
        &mut self,
        (followed, archived_ms): (&str, Range<i64>),
        now_ms: i64,
        list: impl FnOnce() -> Option<Vec<String>>,
        began: impl Fn(&str) -> Option<i64>,
    ) -> Option<Error> {
        if now_ms.saturating_sub(archived_ms.end) < LIST_INTERVAL_MS {
            return None;
        }
        if self.listed_ms.is_none_or(|at_ms| (now_ms - at_ms).abs() >= LIST_INTERVAL_MS) {
            self.listed_ms = Some(now_ms);
            let known = |other: &str| self.began_ms.get(other).copied().or_else(|| began(other));
            if let Some(all) = list() {
                let others = all.into_iter().filter(|other| is_namesake(other, followed));
                self.began_ms = others.filter_map(|it| Some((it.clone(), known(&it)?))).collect();
            }
        }
        // The old cluster may still shut down when the new one begins.
        let after_ms = archived_ms.start.max(archived_ms.end.saturating_sub(LIST_INTERVAL_MS));
        let (other, _) = self.began_ms.iter().find(|(_, began_ms)| **began_ms > after_ms)?;
        Some(Reason::SourceChanged.error(format!(
            "the source seems to have been created again: {other} is new in the store, and \
             {followed} has had no write since. If so, set spec.standby.archive.cluster to the new \
             directory, or keep the data with a forced promotion. If not, write a key to the source"
        )))
    }
}

/// When a cluster began its archive or, without one, completed its oldest backup.
pub(super) fn first_content_ms(store: &dyn Store) -> Result<Option<i64>> {
    match store.document::<Catalog>(CATALOG)?.and_then(|catalog| catalog.origin) {
        Some(origin) => Ok(Some(origin.since_ms)),
        None => Ok(store.backup_ids()?.into_iter().map(|(_, written_ms)| written_ms).min()),
    }
}

fn is_namesake(one: &str, other: &str) -> bool {
    one != other && one.rsplit_once('.').map(|it| it.0) == other.rsplit_once('.').map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Our archive begins at second 100.
    fn doubts(namesakes: &mut Namesakes, last_s: i64, now_s: i64, other: (&str, i64)) -> bool {
        let list = || Some(vec!["a.b.1".to_owned(), other.0.to_owned()]);
        let followed = ("a.b.1", 100_000..last_s * 1000);
        namesakes.doubt(followed, now_s * 1000, list, |_| Some(other.1 * 1000)).is_some()
    }

    #[test]
    fn an_agent_that_has_just_started_doubts_only_a_namesake_after_its_archive() {
        for (last_s, now_s, other, is_doubt) in [
            (200, 900, ("a.b.2", 300), true),
            (200, 900, ("a.b.2", 195), true),
            (200, 205, ("a.b.2", 201), false),
            (200, 900, ("a.b.2", 150), false),
            (200, 900, ("c.b.2", 300), false),
            (102, 900, ("a.b.0", 98), false),
        ] {
            let found = doubts(&mut Namesakes::default(), last_s, now_s, other);
            assert_eq!(found, is_doubt, "{other:?} beside an archive until {last_s}");
        }
    }

    #[test]
    fn a_doubt_outlasts_a_failed_listing_and_ends_with_a_write() {
        let mut namesakes = Namesakes::default();
        assert!(doubts(&mut namesakes, 200, 400, ("a.b.2", 300)));
        let followed = ("a.b.1", 100_000..200_000);
        assert!(namesakes.doubt(followed, 500_000, || None, |_| None).is_some());
        assert!(!doubts(&mut namesakes, 501, 900, ("a.b.2", 300)));
    }
}
