//! Lists the keys that the target holds.

use holdfast_wire::resp::Value;
use holdfast_wire::slot::Slot;

use super::Target;
use crate::error::Result;

impl Target {
    /// Visits every key of a database, or of one slot, at least once. `visit` may delete keys.
    pub(crate) fn scan(
        &mut self,
        db: usize,
        slot: Option<Slot>,
        mut visit: impl FnMut(&mut Self, Vec<Vec<u8>>) -> Result,
    ) -> Result {
        let owner = slot.map(|slot| self.owners[usize::from(slot.0)]);
        for index in owner.map_or(0..self.primaries.len(), |owner| owner..owner + 1) {
            let mut next = Some(0);
            while let Some(cursor) = next {
                let keys;
                (next, keys) = self.page(index, db, slot, cursor)?;
                visit(self, keys)?;
            }
        }
        Ok(())
    }

    /// False if a database is empty, which saves a request for each of its slots.
    pub(crate) fn has_keys(&mut self, db: usize) -> Result<bool> {
        for index in 0..self.primaries.len() {
            if self.page(index, db, None, 0)? != (None, Vec::new()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The next cursor of one primary, unless the scan has ended, and some keys.
    fn page(
        &mut self,
        index: usize,
        db: usize,
        slot: Option<Slot>,
        cursor: i64,
    ) -> Result<(Option<i64>, Vec<Vec<u8>>)> {
        self.flush()?;
        let slot = slot.map_or(-1, |slot| i32::from(slot.0)).to_string();
        let node = &mut self.primaries[index].node;
        let reply =
            node.call(&["HOLDFAST", "LOAD-SCAN", &db.to_string(), &cursor.to_string(), &slot])?;
        let Some([Value::Integer(cursor), Value::Array(keys)]) = reply.as_array() else {
            return Err(node.error("invalid reply to LOAD-SCAN"));
        };
        let keys = keys.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect();
        Ok((Some(*cursor).filter(|cursor| *cursor != 0), keys))
    }
}
