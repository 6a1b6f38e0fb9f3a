//! The entries of a *runtime catalog*: the users, scripts and settings that clients have made.
//!
//! They merge like definitions. But clients can make any number of them, so only the newest scripts
//! and the newest deletions of users are kept. A deleted user is an empty value and not a removal,
//! because it must not return with a volume that is older than seven days.
//!
//! A version is a Unix time in microseconds, because a client can change one name on two nodes
//! within a millisecond.
//!
//! An entry's nonce counts its deletions and its creations after those. So a deletion wins a tie,
//! and a node notices one that was overwritten before it arrived.

use std::cmp::Reverse;
use std::sync::Arc;

use super::{Catalog, Entry, Key, Kind, hash};

/// A number of entries, and of their bytes.
type Bound = (usize, usize);

const SCRIPTS_MAX: Bound = (1000, 2 << 20);
const DELETED_USERS_MAX: Bound = (20_000, 2 << 20);
/// Deletions within this time of the newest may not have spread yet, and have a higher bound.
const FRESH_US: u64 = 10_000_000;
const FRESH_DELETIONS_MAX: Bound = (100_000, 4 << 20);

/// A kind of entry. The numbers follow those of the definitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// By name, the rules of an ACL user, or nothing if it was deleted.
    Users = 4,
    /// By SHA-1 digest, the text of a script.
    Scripts = 5,
    /// By directive, its value.
    Settings = 6,
}

impl Section {
    fn key(self, name: &[u8]) -> Key {
        Key::new(0, Kind(self as u64), name)
    }
}

impl Entry {
    fn value(&self) -> Option<&[u8]> {
        Some(self.arguments.as_ref()?.first()?)
    }
}

fn is_deleted(entry: &Entry) -> bool {
    entry.value().is_none_or(<[u8]>::is_empty)
}

impl Catalog {
    /// The value of an entry, unless it is absent or removed.
    pub fn value(&self, section: Section, name: &[u8]) -> Option<&[u8]> {
        self.entries.get(&section.key(name))?.value()
    }

    /// The names and values of a section.
    pub fn values(&self, section: Section) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.section(section).filter_map(|(key, entry)| Some((&*key.name, entry.value()?)))
    }

    /// The change that sets or removes these entries. With `now_us` 0, it replaces only the entries
    /// that this copy has, and loses against a client's change elsewhere.
    pub fn edit<'a>(
        &self,
        section: Section,
        edits: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        now_us: u64,
    ) -> Self {
        Self::of(edits.into_iter().map(|(name, value)| {
            let key = section.key(name);
            let former = self.entries.get(&key);
            let next = former.map_or(0, |entry| entry.version.saturating_add(1));
            let (nonce, deletes) =
                (former.map_or(0, |it| it.nonce), value.is_none_or(<[u8]>::is_empty));
            let nonce = nonce.wrapping_add((deletes != (nonce % 2 == 1)).into());
            let arguments = value.map(|value| [value.to_vec()].into());
            (key, Entry { version: next.max(now_us), nonce, arguments })
        }))
    }

    /// Whether a user was deleted and created again between this copy's entry and a later one.
    pub fn is_recreated_in(&self, later: &Self, name: &[u8]) -> bool {
        let key = Section::Users.key(name);
        let both = self.entries.get(&key).zip(later.entries.get(&key));
        both.is_some_and(|(own, later)| later > own && later.nonce / 2 != own.nonce / 2)
    }

    /// [`Catalog::merge`] for runtime catalogs. They forget by number, and never by age.
    pub fn merge_bounded(&mut self, other: &Self) -> Self {
        let news = self.merge_unbounded(other);
        if !news.is_empty() {
            self.trim();
        }
        news
    }

    /// The same without [`Catalog::trim`], which visits every entry.
    pub fn merge_unbounded(&mut self, other: &Self) -> Self {
        let news = other.missing_from(self);
        news.entries.iter().for_each(|(key, entry)| self.set(key, Some(entry)));
        news
    }

    /// Forgets the oldest scripts and deletions that exceed the bounds.
    pub fn trim(&mut self) {
        self.keep_newest(Section::Scripts, |_| true, [SCRIPTS_MAX; 2]);
        self.keep_newest(Section::Users, is_deleted, [FRESH_DELETIONS_MAX, DELETED_USERS_MAX]);
    }

    /// Keeps at most so many deletions of users, and so many bytes each of them and of scripts.
    pub fn shrink(&mut self, deletions: usize, bytes: usize) {
        self.keep_newest(Section::Scripts, |_| true, [(SCRIPTS_MAX.0, bytes); 2]);
        self.keep_newest(Section::Users, is_deleted, [(deletions, bytes); 2]);
    }

    pub(super) fn missing_from(&self, other: &Self) -> Self {
        let newer = self.entries.iter().filter(|(key, it)| other.entries.get(*key) < Some(*it));
        Self::of(newer.map(|(key, entry)| (key.clone(), entry.clone())))
    }

    fn section(&self, section: Section) -> impl Iterator<Item = (&Key, &Entry)> {
        self.entries.range(section.key(b"")..Key::new(0, Kind(section as u64 + 1), b""))
    }

    fn keep_newest(
        &mut self,
        section: Section,
        counts: fn(&Entry) -> bool,
        [fresh, old]: [Bound; 2],
    ) {
        let mut all: Vec<_> = self.section(section).filter(|(_, entry)| counts(entry)).collect();
        all.sort_by_key(|(_, entry)| Reverse(entry.version));
        let newest = all.first().map_or(0, |(_, entry)| entry.version);
        let (mut count, mut bytes) = (0, 0);
        let surplus = all.into_iter().skip_while(|(key, entry)| {
            let bound = if newest - entry.version < FRESH_US { fresh } else { old };
            count += 1;
            bytes += key.name.len() + entry.value().map_or(0, <[u8]>::len);
            count <= bound.0 && bytes <= bound.1
        });
        for key in surplus.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.set(&key, None);
        }
    }

    fn set(&mut self, key: &Key, entry: Option<&Entry>) {
        let entries = Arc::make_mut(&mut self.entries);
        let former = match entry {
            Some(entry) => entries.insert(key.clone(), entry.clone()),
            None => entries.remove(key),
        };
        former.iter().chain(entry).for_each(|entry| self.digest ^= hash(key, entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(catalog: &mut Catalog, section: Section, (name, value): (&str, &str), now_us: u64) {
        let change = catalog.edit(section, [(name.as_bytes(), Some(value.as_bytes()))], now_us);
        catalog.merge_bounded(&change);
    }

    #[test]
    fn only_the_newest_scripts_are_kept_by_number_and_by_size() {
        for (count, bytes, kept) in [(1100, 1, 1000), (30, 100_000, 20)] {
            let mut catalog = Catalog::default();
            set(&mut catalog, Section::Users, ("old", "on"), 0);
            for at in 1..=count {
                set(&mut catalog, Section::Scripts, (&format!("{at:04}"), &"x".repeat(bytes)), at);
            }
            let names = catalog.values(Section::Scripts).map(|(name, _)| name);
            assert!(names.eq((count - kept + 1..=count).map(|at| format!("{at:04}").into_bytes())));
            assert!(catalog.value(Section::Users, b"old").is_some());
            assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Ok(&catalog));
        }
    }

    #[test]
    fn a_deleted_user_stays_deleted_for_years_until_many_others_are() {
        let mut catalog = Catalog::default();
        set(&mut catalog, Section::Users, ("deleted", "on"), 1);
        let stale = catalog.clone();
        set(&mut catalog, Section::Users, ("deleted", ""), 2);
        set(&mut catalog, Section::Users, ("later", "on"), 1 << 40);
        assert!(catalog.merge_bounded(&stale).is_empty());
        let names: Vec<_> = (0..25_000).map(|number| number.to_string()).collect();
        let deletions = names.iter().map(|name| (name.as_bytes(), Some(&[][..])));
        catalog.merge_bounded(&catalog.edit(Section::Users, deletions, 1 << 41));
        assert_eq!(catalog.value(Section::Users, b"deleted"), None);
        assert_eq!(catalog.values(Section::Users).count(), 25_001, "they have yet to spread");
        set(&mut catalog, Section::Users, ("later", ""), 1 << 42);
        assert_eq!(catalog.values(Section::Users).count(), 20_000);
    }
}
