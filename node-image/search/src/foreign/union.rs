//! Combines the definitions of several shards, and says what is left out or in conflict.

use std::collections::{BTreeMap, BTreeSet};

use super::{Definitions, catalog_of};
use crate::catalog::{Arguments, Catalog, Key, Kind};
use crate::schema::{FieldKind, Schema, shown};

pub(super) const DIALECT: &str = "applications of valkey-search need `search-default-dialect: 0` \
    in spec.config; set it before they connect";

/// One shard's entry, and whether it is from FT.INFO.
type Candidate<'a> = (&'a Arguments, bool);

impl Definitions {
    /// The catalog for a cluster with this many databases, and notices for the user. `fallback`
    /// supplies the names about which no shard knows anything.
    pub fn combine<'a>(
        shards: impl IntoIterator<Item = &'a Self>,
        fallback: &Catalog,
        databases: usize,
    ) -> (Catalog, Vec<String>) {
        let (mut own, mut notices) = (Catalog::default(), BTreeSet::new());
        let mut all = BTreeMap::<&Key, Vec<Candidate<'_>>>::new();
        for shard in shards {
            own.merge(&shard.own);
            if shard.own.is_empty() {
                notices.extend(shard.unread.iter().cloned());
                notices
                    .extend((shard.is_valkey && !shard.foreign.is_empty()).then(|| DIALECT.into()));
                for (key, arguments) in &shard.foreign {
                    all.entry(key).or_default().push((arguments, shard.described.contains(key)));
                }
            }
        }
        // The indexes of a database come before its other entries.
        let mut entries = BTreeMap::new();
        for (&key, candidates) in &all {
            let has = |name: &[u8]| entries.contains_key(&Key::new(key.db, Kind::INDEX, name));
            let chosen = match key.kind {
                Kind::INDEX => index(key, candidates, databases, &mut notices),
                Kind::ALIAS => alias(key, candidates, has, &mut notices),
                Kind::SYNONYMS => has(&key.name).then(|| united(candidates, 2)),
                _ => Some(united(candidates, 1)),
            };
            entries.extend(chosen.map(|arguments| (key.clone(), arguments)));
        }
        let rest = fallback.definitions().filter(|(key, _)| !all.contains_key(key));
        let rest = rest.filter(|(key, _)| own.get(key).is_none());
        entries.extend(rest.map(|(key, arguments)| (key.clone(), arguments.clone())));
        own.merge(&catalog_of(&entries));
        (own, notices.into_iter().collect())
    }
}

/// An index, for a message.
pub(super) fn label(key: &Key) -> String {
    let db = if key.db == 0 { String::new() } else { format!(" of database {}", key.db) };
    format!("the search index `{}`{db}", shown(&key.name))
}

/// Whether two supported definitions differ in something that every FT.INFO shows.
pub(super) fn contradicts(left: &Arguments, right: &Arguments) -> bool {
    let outline = |arguments: &Arguments| {
        let schema = comparable(arguments)?;
        let fields = schema.fields.into_iter().map(|it| (it.name, it.identifier, it.kind.name()));
        Some((schema.is_json, schema.prefixes, fields.collect::<Vec<_>>()))
    };
    outline(left).zip(outline(right)).is_some_and(|(left, right)| left != right)
}

/// Without what differs between a command and the snapshot of its result.
fn comparable(arguments: &Arguments) -> Option<Schema> {
    let mut schema = Schema::parse(&arguments[..]).ok()?;
    schema.flags.clear();
    schema.skips_initial_scan = false;
    schema.prefixes.sort();
    schema.fields.sort_by(|left, right| left.name.cmp(&right.name));
    for field in &mut schema.fields {
        field.is_unnormalized = false;
        match &mut field.kind {
            FieldKind::Text { bit, .. } => *bit = 0,
            FieldKind::Vector(it) => (it.training_threshold, it.reduce) = (None, None),
            _ => {}
        }
    }
    Some(schema)
}

/// FT.ALTER may have reached only some shards, so the definition with the most fields wins.
fn index(
    key: &Key,
    candidates: &[Candidate<'_>],
    databases: usize,
    notices: &mut BTreeSet<String>,
) -> Option<Arguments> {
    let rank = |(arguments, is_described): &&Candidate<'_>| {
        (!is_described, Schema::parse(&arguments[..]).map_or(0, |schema| schema.fields.len()))
    };
    let &(best, is_described) = candidates.iter().rev().max_by_key(rank)?;
    let (label, db) = (label(key), key.db);
    if db >= databases {
        notices.insert(format!("skipped {label}; it needs spec.databases above {db}"));
        return None;
    }
    if let Err(error) = Schema::parse(&best[..]) {
        notices.insert(format!(
            "skipped {label} ({}); its keys are kept, so create it in a supported form with \
             FT.CREATE",
            error.0
        ));
        return None;
    }
    let differs = |&(other, is_also_described): &Candidate<'_>| match other == best {
        true => false,
        false if is_described == is_also_described => comparable(other) != comparable(best),
        false => contradicts(other, best),
    };
    if candidates.iter().any(differs) {
        notices.insert(format!(
            "the shards define {label} differently, and the first definition with the most fields \
             is used; check it with FT.INFO"
        ));
    }
    Some(best.clone())
}

fn alias(
    key: &Key,
    candidates: &[Candidate<'_>],
    has_index: impl Fn(&[u8]) -> bool,
    notices: &mut BTreeSet<String>,
) -> Option<Arguments> {
    let targets = candidates.iter().map(|(arguments, _)| *arguments);
    let mut targets = targets.filter(|target| target.first().is_some_and(|name| has_index(name)));
    let first = targets.next()?;
    if targets.any(|other| other != first) {
        notices.insert(format!(
            "the shards point the alias `{}` at different search indexes, and `{}` is used; \
             change that with FT.ALIASUPDATE",
            shown(&key.name),
            shown(first.first()?)
        ));
    }
    Some(first.clone())
}

/// Every item of every shard once, in order. An item has `width` arguments.
fn united(candidates: &[Candidate<'_>], width: usize) -> Arguments {
    let items: BTreeSet<_> = candidates.iter().flat_map(|(it, _)| it.chunks(width)).collect();
    items.into_iter().flatten().cloned().collect()
}
