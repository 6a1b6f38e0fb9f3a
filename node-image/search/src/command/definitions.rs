//! The commands that change or list the catalog: indexes, aliases, synonyms and dictionaries.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::Error;

use super::arguments::over_limit;
use super::reply::Item;
use super::{Action, Request};
use crate::catalog::{Edit, Key, Kind};
use crate::schema::{Schema, from_valkey, shown};
use crate::text::fold;

/// Of one kind, in all databases together. Every write is offered to every index.
const ENTRIES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 1024;
/// Every query parses its index's definition and its synonyms.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// The catalog is sent to other nodes in one message.
const CATALOG_BYTES_MAX: usize = 16 << 20;

/// Whether a command fails if there is nothing to do. Redis' replication stream has the other kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Strict,
    Idempotent,
}

impl Mode {
    fn refuse(self, request: &mut Request<'_>, error: Error) -> Result<Action, Error> {
        request.args.take_rest();
        if self == Self::Strict { Err(error) } else { Ok(request.reply(&Item::OK)) }
    }
}

pub(super) fn create(request: &mut Request<'_>, mode: Mode) -> Result<Action, Error> {
    let name = request.args.bytes()?;
    if request.entry(Kind::INDEX, name).is_some() {
        let error = if request.settings.is_valkey() {
            Error::text(format!("Index {} in database {} already exists.", shown(name), request.db))
        } else {
            Error::new("SEARCH_INDEX_EXISTS Index already exists")
        };
        return mode.refuse(request, error);
    }
    let given = request.args.take_rest();
    check_size(given.iter().map(|it| it.len()))?;
    let arguments = if request.settings.is_valkey() { from_valkey(given)? } else { given.to_vec() };
    let definition = define(request, Kind::INDEX, name, &arguments)?;
    request.prefixes = Schema::parse(&arguments)?.prefixes;
    // The new index takes the queries of an alias with its name.
    if let Some((_, hidden)) = request.resolve(name) {
        request.concern(hidden);
    }
    // A change on another shard may have crossed the removal of an earlier index of this name.
    let mut edits = remove_dependents(request, name);
    edits.push(definition);
    Ok(change(request, edits, &Item::OK))
}

pub(super) fn alter(request: &mut Request<'_>, mode: Mode) -> Result<Action, Error> {
    let target = request.target()?;
    request.args.take("SKIPINITIALSCAN");
    request.args.expect("SCHEMA")?;
    request.args.expect("ADD")?;
    let added = request.args.take_rest();
    let name = match added {
        [_, keyword, name, ..] if keyword.eq_ignore_ascii_case(b"AS") => name,
        [name, ..] => name,
        [] => return Err(request.args.invalid("No fields provided")),
    };
    if mode == Mode::Idempotent && target.schema.position(name).is_some() {
        return Ok(request.reply(&Item::OK));
    }
    let arguments = Schema::altered(&target.arguments[..], added)?;
    let edit = define(request, Kind::INDEX, &target.key.name, &arguments)?;
    Ok(change(request, vec![edit], &Item::OK))
}

/// FT.DROP deletes the documents by default, and FT.DROPINDEX does not.
pub(super) fn drop_index(
    request: &mut Request<'_>,
    mode: Mode,
    deletes_by_default: bool,
) -> Result<Action, Error> {
    let name = request.args.bytes()?;
    let Some((key, arguments)) = request.resolve(name) else {
        let error = request.no_index(name);
        return mode.refuse(request, error);
    };
    request.concern(arguments);
    let args = &mut request.args;
    let deletes = if deletes_by_default { !args.take("KEEPDOCS") } else { args.take("DD") };
    // Some clients send an empty argument in place of the option.
    args.take("");
    let deletes = (!args.take("_FORCEKEEPDOCS") && deletes).then(|| key.clone());
    let mut edits = remove_dependents(request, &key.name);
    edits.push((key, None));
    Ok(Action::Change { edits, reply: Item::OK.encode(request.settings.protocol), deletes })
}

pub(super) fn add_alias(request: &mut Request<'_>, mode: Mode) -> Result<Action, Error> {
    let alias = request.args.clone().bytes()?;
    if request.entry(Kind::ALIAS, alias).is_some() && request.resolve(alias).is_some() {
        return mode.refuse(request, Error::new("SEARCH_INDEX_EXISTS Alias already exists"));
    }
    update_alias(request)
}

pub(super) fn update_alias(request: &mut Request<'_>) -> Result<Action, Error> {
    let (alias, name) = (request.args.bytes()?, request.args.bytes()?);
    let arguments = request.entry(Kind::INDEX, name).ok_or_else(|| {
        Error::text(format!("{} (or the name is an alias itself)", request.no_index(name).0))
    })?;
    if request.entry(Kind::INDEX, alias).is_some() {
        return Err(Error::new(
            "SEARCH_ALIAS_CONFLICT Alias conflicts with an existing index name",
        ));
    }
    request.concern(arguments);
    if let Some((_, former)) = request.resolve(alias) {
        request.concern(former);
    }
    let edit = define(request, Kind::ALIAS, alias, &[name])?;
    Ok(change(request, vec![edit], &Item::OK))
}

pub(super) fn delete_alias(request: &mut Request<'_>, mode: Mode) -> Result<Action, Error> {
    let alias = request.args.bytes()?;
    let Some(entry) = request.entry(Kind::ALIAS, alias) else {
        return mode.refuse(request, Error::new("SEARCH_INDEX_NOT_FOUND Alias does not exist"));
    };
    if let Some(arguments) = entry.first().and_then(|name| request.entry(Kind::INDEX, name)) {
        request.concern(arguments);
    }
    Ok(change(request, vec![(request.key(Kind::ALIAS, alias), None)], &Item::OK))
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Action, Error> {
    let names = request.entries(Kind::INDEX).map(|(key, _)| Item::bulk(&key.name));
    Ok(request.reply(&Item::Set(names.collect())))
}

pub(super) fn update_synonyms(request: &mut Request<'_>) -> Result<Action, Error> {
    let (name, group) = (request.target()?.key.name, request.args.bytes()?);
    request.args.take("SKIPINITIALSCAN");
    let terms = request.args.take_rest();
    check_size(terms.iter().map(|term| group.len() + term.len()))?;
    let terms: Vec<_> = terms.iter().map(|it| fold(it)).collect();
    let added = terms.iter().map(|term| [group, term.as_bytes()]);
    let pairs: BTreeSet<_> = synonyms(request, &name).chain(added).collect();
    let pairs: Vec<_> = pairs.into_iter().flatten().collect();
    let edit = define(request, Kind::SYNONYMS, &name, &pairs)?;
    Ok(change(request, vec![edit], &Item::OK))
}

pub(super) fn dump_synonyms(request: &mut Request<'_>) -> Result<Action, Error> {
    let name = request.target()?.key.name;
    let mut terms = BTreeMap::<_, Vec<_>>::new();
    for [group, term] in synonyms(request, &name) {
        terms.entry(term).or_default().push(Item::bulk(group));
    }
    let terms = terms.into_iter().map(|(term, groups)| (Item::bulk(term), Item::List(groups)));
    Ok(request.reply(&Item::Map(terms.collect())))
}

/// FT.DICTADD and FT.DICTDEL. An empty dictionary is removed.
pub(super) fn edit_dictionary(request: &mut Request<'_>, adds: bool) -> Result<Action, Error> {
    let name = request.args.bytes()?;
    let mut terms: BTreeSet<_> = contents(request, Kind::DICTIONARY, name).collect();
    let given = request.args.take_rest().iter();
    let count = given.filter(|it| if adds { terms.insert(it) } else { terms.remove(**it) }).count();
    let reply = Item::Integer(count as u64);
    if count == 0 {
        return Ok(request.reply(&reply));
    }
    let edit = define(request, Kind::DICTIONARY, name, &Vec::from_iter(terms))?;
    Ok(change(request, vec![edit], &reply))
}

pub(super) fn dump_dictionary(request: &mut Request<'_>) -> Result<Action, Error> {
    let name = request.args.bytes()?;
    let terms = contents(request, Kind::DICTIONARY, name).map(Item::bulk);
    Ok(request.reply(&Item::Set(terms.collect())))
}

fn contents<'a>(
    request: &Request<'a>,
    kind: Kind,
    name: &[u8],
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    request.entry(kind, name).into_iter().flat_map(|entry| entry.iter().map(Vec::as_slice))
}

/// Pairs of a group and a term.
fn synonyms<'a>(
    request: &Request<'a>,
    name: &[u8],
) -> impl Iterator<Item = [&'a [u8]; 2]> + use<'a> {
    let mut texts = contents(request, Kind::SYNONYMS, name);
    std::iter::from_fn(move || Some([texts.next()?, texts.next()?]))
}

fn remove_dependents(request: &Request<'_>, index: &[u8]) -> Vec<Edit> {
    let aliases = request.entries(Kind::ALIAS).filter(|(_, it)| it.iter().any(|it| it == index));
    let synonyms = request.entries(Kind::SYNONYMS).filter(|(key, _)| *key.name == *index);
    aliases.chain(synonyms).map(|(key, _)| (key.clone(), None)).collect()
}

/// The edit that gives an entry these arguments, within the limits. Without any, it is removed.
fn define(
    request: &Request<'_>,
    kind: Kind,
    name: &[u8],
    arguments: &[impl AsRef<[u8]>],
) -> Result<Edit, Error> {
    if name.len() > NAME_BYTES_MAX {
        return Err(over_limit(format!("The name `{}...` is longer than 1 KiB", shown(name))));
    }
    let key = request.key(kind, name);
    let bytes = check_size(arguments.iter().map(|it| it.as_ref().len()))?;
    let size = |entry: &[Vec<u8>]| entry.iter().map(|it| it.len() + 1).sum::<usize>();
    // Merged catalogs may be above the limits, and must be able to shrink.
    if request.catalog.get(&key).is_none_or(|former| bytes > size(former)) {
        let is_other = |(other, _): &(&Key, _)| **other != key;
        let others = || request.catalog.definitions().filter(is_other);
        if others().filter(|(other, _)| other.kind == kind).count() >= ENTRIES_MAX {
            return Err(over_limit(format!(
                "There may be {ENTRIES_MAX} indexes, and as many aliases and dictionaries. Drop one"
            )));
        }
        if bytes + others().map(|(_, entry)| size(entry)).sum::<usize>() > CATALOG_BYTES_MAX {
            return Err(over_limit("Schemas, synonyms and dictionaries may have 16 MiB together"));
        }
    }
    let entry = arguments.iter().map(|argument| argument.as_ref().to_vec());
    Ok((key, (!arguments.is_empty()).then(|| entry.collect())))
}

fn check_size(lengths: impl Iterator<Item = usize>) -> Result<usize, Error> {
    let bytes = lengths.fold(0_usize, |sum, len| sum.saturating_add(len + 1));
    if bytes > ENTRY_BYTES_MAX {
        return Err(over_limit("A schema, its synonyms or a dictionary may have at most 1 MiB"));
    }
    Ok(bytes)
}

fn change(request: &Request<'_>, edits: Vec<Edit>, reply: &Item) -> Action {
    Action::Change { edits, reply: reply.encode(request.settings.protocol), deletes: None }
}
