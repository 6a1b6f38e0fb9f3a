//! The scripts of SCRIPT LOAD. A node compiles one of another node only when a client calls it.

use holdfast_search::Section;

use super::{record, withdraw};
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
    let is_new = core.runtime.entries.value(Section::Scripts, sha.as_bytes()).is_none();
    if is_new && origin == Origin::Client {
        record(core, Section::Scripts, sha.as_bytes(), text);
    }
}

pub(crate) fn on_flush(core: &mut Core, origin: Origin) {
    if origin == Origin::Client {
        withdraw(core, Section::Scripts, unix_us(), |_, _, _| true);
    }
}
