//! Knows which keys are joined by compaction rules, and refuses a rule that the cluster cannot run.
//!
//! In cluster mode a rule works only within one slot. Each of its two keys holds a half, and a half
//! can outlive the other. So a rule across slots is refused once both halves have arrived.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_store::value::Value;
use holdfast_types::Links;
use holdfast_wire::slot::key_slot;
use xxhash_rust::xxh3::xxh3_64;

use super::Target;
use crate::error::{Reason, Result};
use crate::scratch::shown;

#[derive(Default)]
pub(super) struct LinkedKeys {
    /// Every key was written through this connection. Otherwise any key may have links.
    pub(super) is_complete: bool,
    /// Of the names of all keys that have had a link, in any database.
    hashes: BTreeSet<u64>,
    /// For the database, source and destination of a rule across slots: whether the half that has
    /// arrived is the source's.
    halves: BTreeMap<(usize, [Vec<u8>; 2]), bool>,
}

/// `None` unless the value is a time series.
pub(crate) fn links_of(value: &Value) -> Option<Links> {
    if let Value::Object(object) = value { Links::of(object.as_ref()) } else { None }
}

impl Target {
    pub(crate) fn can_link(&self, a: &[u8], b: &[u8]) -> bool {
        let is_standalone = self.primaries.iter().all(|one| one.position.read_ports.is_some());
        is_standalone || key_slot(a) == key_slot(b)
    }

    /// Fails if a rule between these keys would not compact.
    pub(crate) fn check_rule(&self, source: &[u8], destination: &[u8]) -> Result {
        if self.can_link(source, destination) {
            return Ok(());
        }
        Reason::UnsupportedData.fail(format!(
            "the time series {} has a compaction rule into {}, which is in another slot; set \
             spec.mode to Standalone, or give the keys the same hash tag at the source",
            shown(&[source]),
            shown(&[destination])
        ))
    }

    pub(crate) fn may_have_links(&self, key: &[u8]) -> bool {
        !self.linked.is_complete || self.linked.hashes.contains(&xxh3_64(key))
    }

    pub(crate) fn note_renamed(&mut self, from: &[u8], to: &[u8]) {
        if self.linked.hashes.contains(&xxh3_64(from)) {
            self.note_linked(to);
        }
    }

    pub(crate) fn note_linked(&mut self, key: &[u8]) {
        self.linked.hashes.insert(xxh3_64(key));
    }

    /// Call before a key gets this value. Fails if that completes a rule across slots.
    pub(crate) fn note_value(&mut self, db: usize, key: &[u8], value: &Value) -> Result {
        let Some(links) = links_of(value) else { return Ok(()) };
        let outgoing = links.rules.iter().map(|rule| ([key, &rule.destination], true));
        let incoming = links.source.as_deref().map(|source| ([source, key], false));
        for (keys @ [source, destination], is_source) in outgoing.chain(incoming) {
            self.note_linked(key);
            if !self.can_link(source, destination)
                && self.linked.halves.insert((db, keys.map(Vec::from)), is_source)
                    == Some(!is_source)
            {
                return self.check_rule(source, destination);
            }
        }
        Ok(())
    }

    /// The links that these keys have in the cluster.
    pub(crate) fn stored_links(&mut self, db: usize, keys: &[Vec<u8>]) -> Result<Vec<Links>> {
        let keys: Vec<_> = keys.iter().filter(|key| self.may_have_links(key)).collect();
        let entries = if keys.is_empty() { Vec::new() } else { self.fetch(db, &keys)? };
        Ok(entries.iter().flatten().filter_map(|(value, _)| links_of(value)).collect())
    }
}
