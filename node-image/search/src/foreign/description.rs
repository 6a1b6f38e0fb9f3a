//! Asks a running server for its definitions, with FT._LIST, FT.INFO and FT.SYNDUMP in RESP2.
//!
//! FT.INFO does not show TEMPORARY, PHONETIC, EPSILON or SEARCH_WINDOW_SIZE, nor EF_RUNTIME in
//! earlier releases. No command lists the dictionaries, and few servers have FT.ALIASLIST.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::resp::Value;

use super::union::{contradicts, label};
use super::{Definitions, Draft, valkey};
use crate::catalog::{Arguments, Catalog, Key, Kind};
use crate::schema::shown;

/// The options of a field that have no value in Redis. Valkey gives them the value 0 or 1.
const FLAGS: [&str; 8] = [
    "CASESENSITIVE",
    "NOSTEM",
    "WITHSUFFIXTRIE",
    "INDEXEMPTY",
    "INDEXMISSING",
    "SORTABLE",
    "UNF",
    "NOINDEX",
];

/// The names of FT.CREATE, and those of FT.INFO in Redis and Valkey.
const VECTOR_PARAMETERS: [(&str, &[&str]); 8] = [
    ("TYPE", &["DATATYPE"]),
    ("DIM", &["DIM", "DIMENSIONS"]),
    ("DISTANCE_METRIC", &["DISTANCEMETRIC"]),
    ("M", &["M"]),
    ("EF_CONSTRUCTION", &["EFCONSTRUCTION"]),
    ("EF_RUNTIME", &["EFRUNTIME"]),
    ("GRAPH_MAX_DEGREE", &["GRAPHMAXDEGREE"]),
    ("CONSTRUCTION_WINDOW_SIZE", &["CONSTRUCTIONWINDOWSIZE"]),
];

/// Valkey nests the parameters of a vector field in this many lists.
const NESTING_MAX: usize = 2;

/// Sends a request in a database, and returns the reply, which may be an error.
type Call<'a, E> = &'a mut dyn FnMut(usize, &[&[u8]]) -> Result<Value, E>;

/// What a server says about one index. `None` means that it refuses to.
#[derive(Default)]
struct Listed {
    arguments: Option<Arguments>,
    synonyms: Option<Arguments>,
    aliases: Option<Vec<Vec<u8>>>,
}

impl Definitions {
    /// Brings them up to date with a server's replies about its first `databases`. `call` sends a
    /// request in a database. False if the server has no search, or does not allow the requests.
    pub fn ask<E>(
        &mut self,
        is_holdfast: bool,
        databases: usize,
        call: Call<'_, E>,
    ) -> Result<bool, E> {
        if is_holdfast
            && let Value::Bulk(encoded) = call(0, &[b"HOLDFAST", b"SEARCH-CATALOG"])?
            && let Ok(own) = Catalog::decode(&encoded)
        {
            *self = own.into();
            return Ok(true);
        }
        let (mut listed, mut unread, mut is_redis) = (BTreeMap::new(), Vec::new(), false);
        for db in 0..databases {
            let reply = call(db, &[b"FT._LIST"])?;
            let names = match reply.as_array() {
                Some(names) => names,
                None if db > 0 => break,
                None => {
                    let is_absent = text(&reply).starts_with(b"ERR unknown");
                    self.unlisted = if is_absent { 0 } else { count_indexes(call)? };
                    return Ok(false);
                }
            };
            for name in names.iter().filter_map(Value::as_bytes) {
                let (key, reply) =
                    (Key::new(db, Kind::INDEX, name), call(db, &[b"FT.INFO", name])?);
                let Some(pairs) = reply.as_array().map(Pairs) else {
                    // Redis lists the indexes of database 0 in every database.
                    if db == 0 || !listed.contains_key(&Key::new(0, Kind::INDEX, name)) {
                        unread.push((key.clone(), shown(&text(&reply))));
                        listed.insert(key, Listed::default());
                    }
                    continue;
                };
                let has_extras = pairs.get("cursor_stats").is_some();
                self.is_valkey = pairs.get("backfill_in_progress").is_some();
                if is_holdfast && self.is_valkey {
                    let why = "with search-default-dialect 0, it omits options; allow the import \
                               to run HOLDFAST SEARCH-CATALOG";
                    unread.push((key.clone(), why.to_owned()));
                    listed.insert(key, Listed::default());
                    continue;
                }
                is_redis |= has_extras && !is_holdfast;
                if db == 0 || !is_redis {
                    let mut one = if has_extras { extras(db, name, call)? } else { <_>::default() };
                    self.hides_aliases = has_extras && one.aliases.is_none();
                    one.arguments = Some(arguments(pairs).0.into());
                    listed.insert(key, one);
                }
            }
            if is_redis {
                break;
            }
        }
        self.align(listed);
        unread.retain(|(key, _)| !self.foreign.contains_key(key));
        let notice = |(key, why): (Key, String)| {
            format!("skipped {}, because FT.INFO fails: {why}", label(&key))
        };
        (self.unread, self.unlisted) = (unread.into_iter().map(notice).collect(), 0);
        Ok(true)
    }

    /// What the server has and does not tell, for the user. A snapshot may still supply it.
    pub fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::new();
        if self.own.is_empty() && self.unlisted > self.indexes().count() {
            gaps.push(
                "the source has search indexes that it does not list; allow the import to run \
                 FT._LIST, FT.INFO and FT.SYNDUMP, or create them with FT.CREATE"
                    .to_owned(),
            );
        }
        if self.own.is_empty() && self.hides_aliases && !self.described.is_empty() {
            gaps.push(
                "the search indexes were read with FT.INFO, which shows no aliases and no \
                 dictionaries; add any with FT.ALIASADD and FT.DICTADD"
                    .to_owned(),
            );
        }
        gaps
    }

    fn align(&mut self, listed: BTreeMap<Key, Listed>) {
        let index = |key: &Key, name: &[u8]| listed.get(&Key::new(key.db, Kind::INDEX, name));
        self.foreign.retain(|key, arguments| match key.kind {
            Kind::INDEX => listed.contains_key(key),
            Kind::SYNONYMS => index(key, &key.name).is_some_and(|it| it.synonyms.is_none()),
            Kind::ALIAS => {
                let target = arguments.first().and_then(|name| index(key, name));
                target.is_some_and(|it| it.aliases.is_none())
            }
            _ => true,
        });
        self.described.retain(|key| listed.contains_key(key));
        for (key, one) in listed {
            let synonyms = one.synonyms.filter(|pairs| !pairs.is_empty());
            self.foreign
                .extend(synonyms.map(|it| (Key { kind: Kind::SYNONYMS, ..key.clone() }, it)));
            for alias in one.aliases.into_iter().flatten() {
                let alias = Key::new(key.db, Kind::ALIAS, &alias);
                self.foreign.insert(alias, [key.name.to_vec()].into());
            }
            let known = self.foreign.get(&key).filter(|_| !self.described.contains(&key));
            let is_news = |new: &Arguments| known.is_none_or(|known| contradicts(known, new));
            if let Some(arguments) = one.arguments.filter(is_news) {
                self.foreign.insert(key.clone(), arguments);
                self.described.insert(key);
            }
        }
    }
}

fn count_indexes<E>(call: Call<'_, E>) -> Result<usize, E> {
    let section = String::from_utf8_lossy(&text(&call(0, &[b"INFO", b"search"])?)).into_owned();
    let count = |line: &str| line.strip_prefix("search_number_of_indexes:")?.parse().ok();
    Ok(section.lines().find_map(count).unwrap_or(0))
}

/// What only Redis and Holdfast have.
fn extras<E>(db: usize, name: &[u8], call: Call<'_, E>) -> Result<Listed, E> {
    let synonyms = call(db, &[b"FT.SYNDUMP", name])?.as_array().map(|terms| {
        let mut pairs = BTreeSet::new();
        for [term, groups] in terms.as_chunks().0 {
            pairs.extend(texts(groups).into_iter().map(|group| [group, text(term)]));
        }
        pairs.into_iter().flatten().collect()
    });
    let aliases = call(db, &[b"FT.ALIASLIST", name])?;
    Ok(Listed { arguments: None, synonyms, aliases: aliases.as_array().map(|_| texts(&aliases)) })
}

fn text(value: &Value) -> Vec<u8> {
    match value {
        Value::Integer(number) => number.to_string().into_bytes(),
        Value::Double(number) => number.to_string().into_bytes(),
        other => other.as_bytes().unwrap_or_default().to_vec(),
    }
}

fn texts(list: &Value) -> Vec<Vec<u8>> {
    list.as_array().unwrap_or_default().iter().map(text).collect()
}

/// Names, each followed by its value.
#[derive(Clone, Copy)]
struct Pairs<'a>(&'a [Value]);

impl<'a> Pairs<'a> {
    fn get(self, name: &str) -> Option<&'a Value> {
        let mut pairs = self.0.as_chunks().0.iter();
        pairs.find(|[own, _]| own.as_bytes() == Some(name.as_bytes())).map(|[_, value]| value)
    }

    fn list(self, name: &str) -> &'a [Value] {
        self.get(name).and_then(Value::as_array).unwrap_or_default()
    }

    fn text(self, name: &str) -> Option<Vec<u8>> {
        self.get(name).map(text).filter(|text| !text.is_empty())
    }
}

fn arguments(reply: Pairs<'_>) -> Draft {
    let (mut draft, rule) = (Draft::default(), Pairs(reply.list("index_definition")));
    draft.list("PREFIX", &rule.get("prefixes").map_or_default(texts));
    // Redis leaves out a score of 0.
    draft.pair("SCORE", rule.text("default_score").unwrap_or(b"0".to_vec()));
    for (option, name) in [
        ("ON", "key_type"),
        ("FILTER", "filter"),
        ("LANGUAGE", "default_language"),
        ("LANGUAGE_FIELD", "language_field"),
        ("SCORE_FIELD", "score_field"),
        ("PAYLOAD_FIELD", "payload_field"),
    ] {
        rule.text(name).into_iter().for_each(|value| draft.pair(option, value));
    }
    reply.list("index_options").iter().for_each(|option| draft.add(text(option)));
    reply.get("stopwords_list").into_iter().for_each(|it| draft.list("STOPWORDS", &texts(it)));
    if let Some(punctuation) = reply.text("punctuation") {
        reply.text("language").into_iter().for_each(|language| draft.pair("LANGUAGE", language));
        let stopped: Vec<_> = reply.list("stop_words").iter().filter_map(Value::as_bytes).collect();
        let stem = reply.text("min_stem_size").and_then(|it| crate::text::count(&it));
        valkey::text_options(&mut draft, &punctuation, &stopped, stem.unwrap_or(0) as u64);
    }
    draft.add("SCHEMA");
    for attribute in reply.list("attributes") {
        let mut properties = Properties::default();
        properties.read(attribute.as_array().unwrap_or_default(), 0);
        properties.write(&mut draft);
    }
    draft
}

/// What FT.INFO shows of one field, by names in upper case and without underscores.
#[derive(Default)]
struct Properties(BTreeMap<Vec<u8>, Vec<u8>>);

impl Properties {
    fn read(&mut self, mut items: &[Value], depth: usize) {
        while let Some(name) = items.split_off_first() {
            let mut name = text(name).to_ascii_uppercase();
            name.retain(|byte| *byte != b'_');
            let has_value = !FLAGS.iter().any(|flag| flag.as_bytes() == name)
                || items.first().is_some_and(|next| matches!(&text(next)[..], b"0" | b"1"));
            match if has_value { items.split_off_first() } else { Some(&Value::Integer(1)) } {
                Some(Value::Array(inner)) if depth < NESTING_MAX => self.read(inner, depth + 1),
                value => self.0.extend(value.map(|value| (name, text(value)))),
            }
        }
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.get(name.as_bytes()).map(Vec::as_slice)
    }

    fn write(&self, draft: &mut Draft) {
        let get = |name| self.get(name).unwrap_or_default();
        draft.field(get("IDENTIFIER"), get("ATTRIBUTE"));
        draft.add(get("TYPE"));
        match get("TYPE") {
            b"TEXT" => self.get("WEIGHT").into_iter().for_each(|it| draft.pair("WEIGHT", it)),
            b"TAG" => draft.separator(get("SEPARATOR")),
            b"GEOSHAPE" => draft.add(get("COORDSYSTEM")),
            b"VECTOR" => self.write_vector(draft),
            _ => {}
        }
        // Redis shows UNF also on some fields that are not sortable.
        let is_set = |flag: &str| self.get(flag) == Some(b"1");
        let flags = FLAGS.iter().filter(|it| is_set(it) && (**it != "UNF" || is_set("SORTABLE")));
        flags.for_each(|flag| draft.add(flag));
    }

    fn write_vector(&self, draft: &mut Draft) {
        let algorithm = self.get("ALGORITHM").or(self.get("NAME")).unwrap_or_default();
        let mut given = Draft::default();
        for (parameter, names) in VECTOR_PARAMETERS {
            let value = names.iter().find_map(|name| self.get(name));
            value.into_iter().for_each(|value| given.pair(parameter, value));
        }
        let compression = self.get("COMPRESSION").filter(|it| *it != b"NO_COMPRESSION");
        if let Some(compression) = compression.filter(|_| algorithm == b"SVS-VAMANA") {
            // That is the name of what Redis uses in its place on most processors.
            given.pair(
                "COMPRESSION",
                if compression == b"GlobalSQ8" { b"LVQ8" } else { compression },
            );
            for (parameter, name) in
                [("TRAINING_THRESHOLD", "TRAININGTHRESHOLD"), ("REDUCE", "REDUCEDDIM")]
            {
                given.number(parameter, self.get(name).and_then(crate::text::count).unwrap_or(0));
            }
        }
        draft.list(algorithm, &given.0);
    }
}
