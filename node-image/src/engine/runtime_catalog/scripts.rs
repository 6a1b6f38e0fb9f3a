//! The scripts of SCRIPT LOAD. A node compiles one of another node only when a client calls it.

use holdfast_search::Catalog;
use holdfast_search::Section;

use super::{ENTRY_BYTES_MAX, is_on, record, withdraw};
use crate::base::clock::unix_us;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::lua::api::SHA1_DIGITS;

/// The text of a script that this node has cached, or that any node has loaded.
pub(crate) fn text<'a>(core: &'a Core, sha: &[u8]) -> Option<&'a [u8]> {
    let sha = Some(sha).filter(|sha| sha.len() == SHA1_DIGITS)?;
    let loaded = || core.runtime.entries.value(Section::Scripts, &sha.to_ascii_lowercase());
    core.scripts.text(sha).or_else(loaded)
}

/// Clients load their scripts again on each connection, which changes nothing.
pub(crate) fn on_load(core: &mut Core, origin: Origin, sha: &str, text: &[u8]) {
    if core.runtime.entries.value(Section::Scripts, sha.as_bytes()).is_none() {
        if origin == Origin::Client {
            record(core, Section::Scripts, sha.as_bytes(), text);
        } else if is_on(core) && text.len() < ENTRY_BYTES_MAX {
            // The primary may be an older node. Any entry of a newer one wins, also a removal.
            let edit = [(sha.as_bytes(), Some(text))];
            let oldest = Catalog::default().edit(Section::Scripts, edit, 0);
            core.runtime.add(&oldest, text.len());
        }
    }
}

pub(crate) fn on_flush(core: &mut Core, origin: Origin) {
    if origin == Origin::Client {
        withdraw(core, Section::Scripts, unix_us(), |_, _, _| true);
    }
}
