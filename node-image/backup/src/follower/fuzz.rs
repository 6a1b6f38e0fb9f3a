//! Runs what the follower does with a source's bytes on arbitrary ones, for the fuzzer.

use holdfast_wire::ledger::{Advance, Ledger, Lineage, Note};

use super::{Identity, ShardView, View, pass, route};

/// Takes the bytes for a stream, and each of their lines for a lineage, a ledger, a note and an
/// advance. The lines add up to one view and the positions in it.
pub(crate) fn parse_anything(bytes: &[u8]) {
    for soft_end in [bytes.len() / 2, usize::MAX] {
        let _ = pass::units(bytes, soft_end);
    }
    let (mut view, mut ledger) = (View::default(), Ledger::default());
    let mut identity = Identity::default();
    for line in bytes.split(|byte| *byte == b'\n').take(8) {
        if let Ok(adds) = serde_json::from_slice(line) {
            ledger.apply(&Note { adds, ..Note::default() });
        }
        if let Ok(note) = serde_json::from_slice(line) {
            ledger.apply(&note);
        }
        if let Ok(Advance { from, to, .. }) = serde_json::from_slice(line) {
            ledger.positions.set_all(&from);
            ledger.positions.set_all(&to);
        }
        if let Ok(lineage) = serde_json::from_slice::<Lineage>(line) {
            identity.term = identity.term.or(lineage.term.clone());
            view.shards.push(ShardView::of(String::new(), lineage));
        }
    }
    let _ = route::plan(&view, &ledger.of(&ledger.slots()).positions, &identity);
}
