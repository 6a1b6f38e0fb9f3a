//! Reads keys back from the target.

use std::collections::BTreeMap;

use holdfast_wire::resp::request::encode_into;

use super::{Entry, Target, decode};
use crate::error::Result;

/// The memory of the values of one group, unless it is a single key.
const GROUP_BYTES: usize = 8 << 20;

/// The keys of a group that exist.
type Copies<'a> = BTreeMap<&'a [u8], Entry>;

impl Target {
    /// For keys that are needed together.
    pub(crate) fn fetch<K: AsRef<[u8]>>(
        &mut self,
        db: usize,
        keys: &[K],
    ) -> Result<Vec<Option<Entry>>> {
        let mut entries = Vec::new();
        self.fetch_each(db, keys, |_, entry| entries.push(entry)).map(|()| entries)
    }

    /// Visits the keys that fit into one group, and then each of the others, which is read again.
    pub(crate) fn fetch_groups(
        &mut self,
        db: usize,
        keys: &[Vec<u8>],
        mut visit: impl FnMut(&mut Self, &[Vec<u8>], Copies<'_>) -> Result,
    ) -> Result {
        let (mut group, mut others, mut copies) = (Vec::new(), Vec::new(), Copies::new());
        let mut room = GROUP_BYTES;
        self.fetch_each(db, keys, |key, entry| {
            let bytes = entry.as_ref().map_or(0, |(value, _)| value.heap_bytes());
            if bytes > room && keys.len() > 1 {
                return others.push(key);
            }
            room = room.saturating_sub(bytes);
            group.push(key.clone());
            copies.extend(entry.map(|entry| (&key[..], entry)));
        })?;
        visit(self, &group, copies)?;
        for key in others {
            let copy = self.fetch(db, &[key])?.pop().flatten().map(|entry| (&key[..], entry));
            visit(self, std::slice::from_ref(key), copy.into_iter().collect())?;
        }
        Ok(())
    }

    /// Visits the keys in their order.
    pub(crate) fn fetch_each<'k, K: AsRef<[u8]>>(
        &mut self,
        db: usize,
        keys: &'k [K],
        mut visit: impl FnMut(&'k K, Option<Entry>),
    ) -> Result {
        self.flush()?;
        let (db, mut requests) = (db.to_string(), vec![Vec::new(); self.primaries.len()]);
        for key in keys.iter().map(K::as_ref) {
            encode_into(
                &mut requests[self.owner(key)],
                &[&b"HOLDFAST"[..], b"LOAD-DUMP", db.as_bytes(), key],
            );
        }
        self.primaries
            .iter_mut()
            .zip(requests)
            .try_for_each(|(one, bytes)| one.node.write(&bytes))?;
        for key in keys {
            let owner = self.owner(key.as_ref());
            let node = &mut self.primaries[owner].node;
            let reply = node.success()?;
            let Some([payload, expiry]) = reply.as_array() else {
                return Err(node.error("invalid reply to LOAD-DUMP"));
            };
            visit(key, decode(key.as_ref(), payload.as_bytes(), expiry.as_integer())?);
        }
        Ok(())
    }
}
