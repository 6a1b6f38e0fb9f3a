//! Applies the store's change feed to the indexes.

use std::collections::BTreeSet;

use holdfast_store::store::{Change, Store};
use holdfast_wire::slot::key_slot;

use super::Indexes;
use crate::index::{Append, Source, is_large};

impl Indexes {
    /// Describes a JSON.ARRAPPEND that is about to run, if the indexes can take it by itself.
    pub fn expect_append<'a>(
        &self,
        store: &Store,
        db: usize,
        args: &[&'a [u8]],
    ) -> Option<Append<'a>> {
        let mut covering = self.covering(db, args.get(1)?).peekable();
        let append = covering.peek().and_then(|_| Append::parse(db, args))?;
        // The refresh that is due anyway covers the append too.
        let is_current = !store.has_pending_change(db, append.key) && self.arriving.is_none();
        (is_current && covering.all(|it| it.is_whole(&self.backfills) && it.index.takes(&append)))
            .then_some(append)
    }

    /// Applies the changes of the catalog and of the keys. The feed is on while an index exists.
    /// Nothing but `append` may have changed its key.
    pub fn follow(&mut self, store: &mut Store, now_ms: i64, append: Option<&Append<'_>>) {
        let (mut replaced, mut keys) = (BTreeSet::new(), Vec::new());
        for change in store.take_changes() {
            match change {
                Change::Key(db, key) if is_arriving(store, db, &key) => {
                    let former = self.arriving.replace((db, key));
                    keys.extend(former.filter(|it| Some(it) != self.arriving.as_ref()));
                }
                Change::Key(db, key) => keys.push((db, key)),
                Change::Swapped(left, right) => replaced.extend([left, right]),
                Change::Flushed(db, _) => _ = replaced.insert(db),
                Change::Visibility(_) => self.note_moved_keys(),
                Change::All => replaced.extend(self.built.iter().map(|built| built.name.db)),
            }
        }
        keys.extend(self.arriving.take_if(|(db, key)| !is_arriving(store, *db, key)));
        if !replaced.is_empty() || self.followed != self.catalog.digest() {
            self.rebuild(store, &replaced);
        }
        for (db, key) in keys {
            for at in self.prefixes.covering(db, &key) {
                let Some(built) = self.built.get_mut(at) else { continue };
                let (source, is_whole) =
                    (Source { store, db, now_ms }, built.is_whole(&self.backfills));
                let append = append.filter(|it| is_whole && it.db == db && *it.key == *key);
                self.totals.edit(at, built, |index| {
                    if append.and_then(|append| index.append(&source, append)).is_none() {
                        index.refresh(&source, &key);
                    }
                });
            }
        }
    }
}

fn is_arriving(store: &Store, db: usize, key: &[u8]) -> bool {
    store.hidden_slots().contains(key_slot(key)) && store.entry_bytes(db, key).is_some_and(is_large)
}
