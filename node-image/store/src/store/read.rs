//! Fast paths for the most common pipelined reads.

use super::Store;
use crate::{
    entry::{Content, NewValue},
    number::IntText,
    string::Text,
    value::Value,
};

/// The key's value is not a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoString;

impl Store {
    /// Borrows a key's string, for the hottest commands: `None` if the key does not exist, an error
    /// if it is not a string. `uses` says whether this counts as an access.
    pub fn text(
        &mut self,
        db: usize,
        key: &[u8],
        uses: bool,
        now_ms: i64,
    ) -> Result<Option<Text<'_>>, NoString> {
        let location = self.locate(key);
        let Some(at) = self.live(db, location, key, now_ms) else { return Ok(None) };
        let Some(entry) = self.dbs.get(db).and_then(|db| db.at(location.slot, at)) else {
            return Ok(None);
        };
        if uses {
            entry.set_access(self.tracking.used(entry.access(), now_ms, &mut self.random));
        }
        match entry.content() {
            Content::Int(number) => Ok(Some(Text::Int(IntText::new(number)))),
            Content::Text(text, _) => Ok(Some(Text::Bytes(text))),
            Content::Value(Value::String(string)) => Ok(Some(string.text())),
            Content::Value(_) | Content::Inline(_) => Err(NoString),
        }
    }

    /// Replaces a key's integer in place and keeps its expiry. Returns the result of `change`, or
    /// `None` if the key does not exist or is not stored as an integer. Its text may still be a
    /// number.
    pub fn change_number<E>(
        &mut self,
        db: usize,
        key: &[u8],
        now_ms: i64,
        change: impl FnOnce(i64) -> Result<i64, E>,
    ) -> Option<Result<i64, E>> {
        let location = self.locate(key);
        let at = self.live(db, location, key, now_ms)?;
        let target = self.dbs.get_mut(db)?;
        let id = target.id;
        let entry = target.table_mut(location.slot)?.table.at_mut(at)?;
        let Content::Int(old) = entry.content() else { return None };
        let changed = change(old);
        if let Ok(new) = changed {
            self.feed.key(id, key);
            self.snapshots.before_change(id, location.slot, location.hash, entry);
            entry.set_snapshot_number(self.snapshots.now());
            entry.set_access(self.tracking.used(entry.access(), now_ms, &mut self.random));
            entry.replace(NewValue::Int(new));
        }
        Some(changed)
    }
}
