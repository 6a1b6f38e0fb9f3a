//! The users of ACL SETUSER and ACL DELUSER. Those of the spec, and `default`, are not shared.
//!
//! A cluster client sends these commands to every node, and another node's entry may arrive first.
//! The command must then still succeed, and must not have its effect twice.

use std::collections::VecDeque;

use holdfast_search::Catalog;
use holdfast_search::Section;

use super::{ENTRY_BYTES_MAX, RuntimeCatalog, is_on, record, spreading, withdraw};
use crate::config::secrets::hash;
use crate::engine::acl::{self, User};
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// For the names and rules of all users.
const BYTES_MAX: usize = 2 << 20;
/// Each user needs this much of the memory limit. Every node takes a burst of them at once, with
/// copies for the exchange, faster than it can evict keys.
const LIMIT_BYTES_PER_USER: usize = 64 << 10;
/// Deletions have this long to spread before later ones may displace them.
const PERIOD_MS: u64 = 10_000;
const REMOVALS_MAX: usize = 1024;
/// The longest name whose deletion is recorded although this node does not know the user yet.
const UNKNOWN_NAME_BYTES_MAX: usize = 256;

/// The users and passwords that other nodes' entries have removed last.
#[derive(Default)]
pub(super) struct Removals(VecDeque<String>);

impl Removals {
    /// An empty `digest` stands for the whole user.
    fn add(&mut self, name: &[u8], digest: &[u8]) {
        self.0.push_front(hash(&[name, digest].join(&b' ')));
        self.0.truncate(REMOVALS_MAX);
    }

    fn take(&mut self, name: &[u8], digest: &[u8]) -> bool {
        let (wanted, count) = (hash(&[name, digest].join(&b' ')), self.0.len());
        self.0.retain(|one| *one != wanted);
        self.0.len() < count
    }
}

fn is_shared(core: &Core, name: &[u8]) -> bool {
    is_on(core) && !core.acl.is_configured(name)
}

pub(super) fn users_max(core: &Core) -> usize {
    core.memory.resident.limit().unwrap_or(usize::MAX) / LIMIT_BYTES_PER_USER
}

fn has_many_deletions(core: &mut Core) -> bool {
    let now_ms = core.shared.clock.now_ms();
    if now_ms >= core.runtime.deletions.0 + PERIOD_MS {
        core.runtime.deletions = (now_ms, 0);
    }
    core.runtime.deletions.1 >= users_max(core) / 2
}

/// For a rule that has failed: whether it removes a password that another node has removed.
pub(crate) fn is_repeated(core: &mut Core, name: &[u8], rule: &[u8]) -> bool {
    match rule {
        [b'<', password @ ..] => core.runtime.removals.take(name, hash(password).as_bytes()),
        [b'!', digest @ ..] => !digest.is_empty() && core.runtime.removals.take(name, digest),
        _ => false,
    }
}

/// ACL SETUSER.
pub(crate) fn put(core: &mut Core, mut user: User) -> Result<(), CommandError> {
    if is_shared(core, &user.name) {
        user.drop_repeated_selectors();
        let rules = user.rules();
        let (count, is_new) = (users_max(core), core.acl.find(&user.name).is_none());
        if is_new && core.acl.users().len() > count {
            return Err(CommandError::text(format!(
                "ERR The memory limit allows {count} users; raise spec.resources.limits.memory, \
                 or remove unused users with ACL DELUSER"
            )));
        } else if is_new && has_many_deletions(core) {
            return Err(CommandError::new(
                "TRYAGAIN Many users were just deleted; wait 10 seconds",
            ));
        }
        let bytes_max = BYTES_MAX.min(super::share_bytes(core));
        if !reserve(&mut core.runtime, &user, rules.len(), bytes_max) {
            return Err(CommandError::new(
                "ERR The rules of ACL SETUSER may take 512 KiB for one user and 2 MiB for all, at \
                 most 1/256 of the memory limit; shorten them, or remove users with ACL DELUSER",
            ));
        }
        record(core, Section::Users, &user.name, &rules);
        spreading::on_user_change(core);
    }
    acl::put(core, user);
    Ok(())
}

/// Whether there is room for so many bytes of a user's rules.
fn reserve(runtime: &mut RuntimeCatalog, user: &User, rule_bytes: usize, bytes_max: usize) -> bool {
    let former = runtime.entries.value(Section::Users, &user.name).map_or(0, <[u8]>::len);
    let bytes = user.name.len() + rule_bytes;
    // A rule that takes a permission away needs room too.
    let limit = if former > 0 { bytes_max + bytes_max / 4 } else { bytes_max };
    let total = runtime.user_bytes.filter(|total| total + bytes <= limit).unwrap_or_else(|| {
        let live = runtime.entries.values(Section::Users).filter(|(_, rules)| !rules.is_empty());
        live.map(|(name, rules)| name.len() + rules.len()).sum()
    });
    runtime.user_bytes = Some(total + bytes);
    // A user can always be switched off, which takes one byte more.
    rule_bytes <= former + usize::from(!user.enabled)
        || bytes < ENTRY_BYTES_MAX && total + bytes <= limit + former
}

/// ACL DELUSER. Returns false if there was no such user.
pub(crate) fn remove(core: &mut Core, name: &[u8]) -> bool {
    let existed = acl::remove(core, name);
    if !is_shared(core, name) {
        return existed;
    }
    if !has_many_deletions(core) && name.len() <= UNKNOWN_NAME_BYTES_MAX || existed {
        core.runtime.deletions.1 += 1;
        record(core, Section::Users, name, b"");
        spreading::on_user_change(core);
    }
    core.runtime.removals.take(name, b"") || existed
}

/// A user that the spec has taken over must not return when the spec drops it. It is deleted only
/// then, so that a node whose Secret arrives late closes no connection.
pub(crate) fn follow_spec(core: &mut Core, dropped: &[&[u8]]) {
    if !is_on(core) {
        return;
    }
    let entries = &mut core.runtime.entries;
    let ended = dropped.iter().filter(|name| entries.value(Section::Users, name).is_none());
    let change = entries.edit(Section::Users, ended.map(|name| (*name, Some(&[][..]))), 0);
    entries.merge_bounded(&change);
    withdraw(core, Section::Users, 0, |core, name, rules| {
        !rules.is_empty() && !is_shared(core, name)
    });
    apply(core, &core.runtime.entries.clone());
}

/// Closes the connections of the users that were deleted and created again.
pub(super) fn before_merge(core: &mut Core, entries: &Catalog) {
    for (name, _) in entries.values(Section::Users) {
        core.runtime.user_bytes = None;
        if is_shared(core, name) && core.runtime.entries.is_recreated_in(entries, name) {
            acl::remove(core, name);
        }
    }
}

pub(super) fn apply(core: &mut Core, entries: &Catalog) {
    for (name, rules) in entries.values(Section::Users) {
        let former = core.acl.find(name).cloned();
        if !is_shared(core, name) || former.as_ref().is_some_and(|user| user.rules() == rules) {
            continue;
        }
        let rules: Vec<_> = rules.split(|byte| *byte == b' ').filter(|it| !it.is_empty()).collect();
        let user = acl::from_rules(core.commands, name, &rules, false).inspect_err(|(_, why)| {
            let name = String::from_utf8_lossy(name);
            tracing::warn!(
                "The user '{name}' cannot log in here until this node is updated: {why}."
            );
        });
        match user {
            Ok(user) if !rules.is_empty() => {
                let digests = former.iter().flat_map(|former| former.passwords());
                for digest in digests.filter(|digest| !user.passwords().contains(digest)) {
                    core.runtime.removals.add(name, digest.as_bytes());
                }
                acl::put(core, user);
            }
            _ if acl::remove(core, name) => core.runtime.removals.add(name, b""),
            _ => {}
        }
    }
}
