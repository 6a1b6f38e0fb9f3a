//! The users, scripts and settings that clients make by command under the operator (ADR 60).
//!
//! ```text
//!   ACL SETUSER, SCRIPT LOAD, CONFIG SET ──> catalog ──> published ──> the file
//!                                               ^            ├───────> a round of exchanges
//!                     other nodes, the file ────┘            └───────> a notice to the replicas
//! ```
//!
//! An application sends such a command once, and cannot know which nodes will exist later. So every
//! data node has all entries. They stay out of the effect log and of snapshots, which backups copy.
//! `holdfast_search::Catalog` has the rules for merging and for the rounds.

mod file;
pub(crate) mod scripts;
pub(crate) mod settings;
mod spreading;
pub(crate) mod users;

use std::path::Path;

use holdfast_search::Catalog;
use holdfast_search::Section;

use crate::base::clock::unix_us;
use crate::config::Name;
use crate::engine::core::Core;

pub(crate) use spreading::{NOTICE, advance, finish, on_turn};

/// The largest name and value of one entry.
const ENTRY_BYTES_MAX: usize = 512 << 10;
/// Clients may add this much before the catalog is trimmed, if it is not published first.
const UNTRIMMED_BYTES_MAX: usize = 1 << 20;
const ENTRY_OVERHEAD_BYTES: usize = 200;

#[derive(Default)]
pub(crate) struct RuntimeCatalog {
    entries: Catalog,
    untrimmed_bytes: usize,
    /// At least the bytes of all users, if that is known.
    user_bytes: Option<usize>,
    spreading: spreading::Spreading,
    removals: users::Removals,
    /// When the current period began, and how many users clients have deleted in it.
    deletions: (u64, usize),
}

impl RuntimeCatalog {
    fn add(&mut self, change: &Catalog, bytes: usize) {
        self.entries.merge_unbounded(change);
        self.untrimmed_bytes += bytes + ENTRY_OVERHEAD_BYTES;
        if self.untrimmed_bytes > UNTRIMMED_BYTES_MAX {
            self.trim();
        }
    }

    fn trim(&mut self) {
        if std::mem::take(&mut self.untrimmed_bytes) > 0 {
            self.entries.trim();
        }
    }
}

/// Without the operator, these commands change only one node, as in Redis.
pub(crate) fn is_on(core: &Core) -> bool {
    core.config.follows_operator() && !core.config.yes(Name::HoldfastArbiter)
}

pub(crate) fn load_at_start(core: &mut Core) {
    if !is_on(core) {
        return;
    }
    let saved = file::load(Path::new(core.config.text(Name::Dir)));
    merge(core, &saved);
    spreading::on_load(core, saved);
    settings::follow_spec(core);
    users::follow_spec(core, &[]);
}

/// Takes and applies what is new in the entries of another node or of the file.
pub(crate) fn merge(core: &mut Core, entries: &Catalog) {
    users::before_merge(core, entries);
    let news = core.runtime.entries.merge_bounded(entries);
    if !news.is_empty() {
        fit_memory_limit(core);
    }
    settings::apply(core, &news);
    users::apply(core, &news);
}

/// What each kind of entry may take. A save and the exchanges need several copies at once.
fn share_bytes(core: &Core) -> usize {
    core.memory.resident.limit().unwrap_or(usize::MAX) / 256
}

/// The deletions are enough for all users, and for those that were replaced in two periods.
fn fit_memory_limit(core: &mut Core) {
    let (deletions, bytes) = (2 * users::users_max(core), share_bytes(core));
    core.runtime.entries.shrink(deletions, bytes);
}

/// Records a change that this node has applied.
fn record(core: &mut Core, section: Section, name: &[u8], value: &[u8]) {
    if is_on(core) && name.len() + value.len() <= ENTRY_BYTES_MAX {
        let change = core.runtime.entries.edit(section, [(name, Some(value))], unix_us());
        core.runtime.add(&change, name.len() + value.len());
    }
}

/// Removes some entries. What nodes have applied of them stays in force.
fn withdraw(
    core: &mut Core,
    section: Section,
    now_us: u64,
    ends: impl Fn(&Core, &[u8], &[u8]) -> bool,
) {
    let entries = &core.runtime.entries;
    let ended = entries.values(section).filter(|(name, value)| ends(core, name, value));
    let change = entries.edit(section, ended.map(|(name, _)| (name, None)), now_us);
    core.runtime.entries.merge_bounded(&change);
}
