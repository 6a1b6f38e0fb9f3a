//! One small shard in memory, for the fuzzers and for a test that mutates their seeds. Each entry
//! point takes any bytes, and panics if a reply cannot be read or an encoding does not round-trip.

#![allow(clippy::unwrap_used)]

#[cfg(test)]
mod scores;

use holdfast_store::hash::Hash;
use holdfast_store::{HashSeed, Store, StoreConfig, Value};
use holdfast_types::harness::Memory;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request::split_words;
use holdfast_wire::resp::{Protocol, ReplyBuf, value};
use holdfast_wire::slot::SlotSet;

use super::{Call, Cluster, Job, Limits, Node, Request, Response, SharedCursors, Step, coordinate};
use crate::catalog::Catalog;
use crate::indexes::Indexes;

const NOW_MS: i64 = 1_800_000_000_000;

/// Any eight letters are a vector.
const SETUP: &str = r#"FT.CREATE i SCHEMA t TEXT SORTABLE u TEXT NOSTEM g TAG INDEXMISSING n NUMERIC SORTABLE p GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 w VECTOR HNSW 6 TYPE INT8 DIM 8 DISTANCE_METRIC COSINE
    HSET a t "hello running world" u "the héllo" g "x,y z" n 1 p 13.4,52.5 v aaaabbbb w aaaabbbb
    HSET b t "world hello" g x n -2.5 p 13.5,52.5 v bbbbaaaa w bbbbaaaa
    HSET c u help n inf"#;

const JSON: &str = r#"JSON.SET j $ {"t":["hello","world"],"n":[1,2.5],"v":[1,2],"o":{"b":true}}"#;

/// FT.* commands, HSET, JSON.SET and JSON.ARRAPPEND, one on each line.
pub fn commands(data: &[u8]) {
    Shard::new(data).run_lines(data);
}

/// A query, which is explained and run in each dialect.
pub fn query(data: &[u8]) {
    let mut shard = Shard::new(data);
    let uses = ["FT.EXPLAIN i ?", "FT.SEARCH i ? WITHSCORES", "FT.SEARCH i ? HIGHLIGHT SUMMARIZE"];
    for (line, dialect) in uses.into_iter().flat_map(|line| [(line, 1), (line, 2), (line, 3)]) {
        shard.run_with(&format!("{line} PARAMS 4 v aaaabbbb n 2 DIALECT {dialect}"), data);
    }
    shard.run_with("FT.SPELLCHECK i ?", data);
}

/// An expression, in a pipeline and as the filter of an index.
pub fn expression(data: &[u8]) {
    let mut shard = Shard::new(data);
    shard.run_with("FT.AGGREGATE i * LOAD 4 @t @g @n @p APPLY ? AS x SORTBY 1 @x", data);
    shard.run_with("FT.AGGREGATE i * LOAD 4 @t @g @n @p FILTER ?", data);
    shard.run_with("FT.CREATE f FILTER ? SCHEMA t TEXT g TAG n NUMERIC p GEO", data);
    shard.run_with("FT.SEARCH f *", data);
}

/// A catalog, a request or a response. What is accepted is also used.
pub fn message(data: &[u8]) {
    let mut shard = Shard::new(data);
    if let Ok(catalog) = Catalog::decode(data) {
        assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Ok(&catalog));
        assert_eq!(Catalog::default().merge_bounded(&catalog), catalog);
        shard.indexes.catalog_mut().merge(&catalog);
        shard.run_lines(b"FT._LIST\nFT.SEARCH i hello\nFT.INFO i\nFT.SYNDUMP i\nFT.DROPINDEX i");
    }
    if let Ok(mut request) = Request::decode(data) {
        assert_eq!(Request::decode(&request.encode()).as_ref(), Ok(&request));
        request.digest = shard.indexes.catalog().digest();
        request.answer_for_cursor(&shard.cursors, NOW_MS, |_, _| Err(crate::codec::MALFORMED));
        shard.answer(request);
    }
    if let Ok(response) = Response::decode(data, &mut |_| Ok(())) {
        assert_eq!(
            Response::decode(&response.encode(), &mut |_| Ok(())).unwrap().encode(),
            response.encode()
        );
        for line in [
            "FT.SEARCH i * WITHSCORES WITHSORTKEYS SORTBY n",
            "FT.AGGREGATE i * GROUPBY 1 @g REDUCE SUM 1 @n",
            "FT.AGGREGATE i * GROUPBY 0 REDUCE STDDEV 1 @n REDUCE FIRST_VALUE 1 @g REDUCE TOLIST 1 @g",
            "FT.AGGREGATE i * SORTBY 2 @g @n",
            "FT.INFO i",
        ] {
            shard.forged = Some(response.clone());
            shard.run_with(line, data);
        }
    }
}

struct Shard {
    store: Store,
    /// Runs the JSON commands, whose results are copied to the store.
    json: Memory,
    indexes: Indexes,
    cursors: SharedCursors,
    protocol: Protocol,
    dialect: u32,
    /// The next response.
    forged: Option<Response>,
}

impl Shard {
    fn new(data: &[u8]) -> Self {
        let config = StoreConfig { databases: 1, cluster: false, seed: HashSeed([7; 16]) };
        let protocol = if data.len().is_multiple_of(2) { Protocol::Resp3 } else { Protocol::Resp2 };
        let dialect = if data.len() % 3 == 1 { 0 } else { 2 };
        let (store, (indexes, cursors, forged)) = (Store::new(config), Default::default());
        let json = Memory::new(0);
        let mut shard = Self { store, json, indexes, cursors, protocol, dialect, forged };
        shard.run_with(JSON, b"");
        shard.run_lines(SETUP.as_bytes());
        assert!(shard.indexes.has_index());
        shard
    }

    fn run_lines(&mut self, lines: &[u8]) {
        for args in lines.split(|byte| *byte == b'\n').filter_map(split_words) {
            self.run(&args.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
    }

    /// `?` stands for `data`.
    fn run_with(&mut self, line: &str, data: &[u8]) {
        let args = line.split(' ').map(|arg| if arg == "?" { data } else { arg.as_bytes() });
        self.run(&args.collect::<Vec<_>>());
    }

    fn run(&mut self, args: &[&[u8]]) {
        if let [b"HSET", key, fields @ ..] = args {
            let (mut hash, limits) = (Hash::new(), self.store.limits());
            for [name, value] in fields.as_chunks().0 {
                hash.set(name, value, &limits);
            }
            return self.store.insert(0, key, hash.into(), None, NOW_MS);
        }
        if let [name @ (b"JSON.SET" | b"JSON.ARRAPPEND"), key, ..] = args {
            let appends = *name == b"JSON.ARRAPPEND";
            let append = self.indexes.expect_append(&self.store, 0, args).filter(|_| appends);
            self.json.run(args, &mut ReplyBuf::default());
            if let Some(object) = self.json.keys.get(*key) {
                self.store.insert(0, key, Value::Object(object.clone()), None, NOW_MS);
            }
            return self.indexes.follow(&mut self.store, NOW_MS, append.as_ref());
        }
        self.indexes.workers().iter().for_each(|worker| _ = worker.step());
        let limits = Limits {
            default_dialect: self.dialect,
            results_max: 1000,
            timeout_ms: 0,
            bytes_max: 1 << 20,
        };
        let state = (self.indexes.catalog().clone(), self.cursors.clone());
        let mut call = Call::new((0, self.protocol, Box::new(|_, _| true)), args, limits, state, 1);
        if let Ok(reply) = coordinate(&mut call, self) {
            match value::Parser::default().next(&reply) {
                Ok(parsed) => assert_eq!(parsed.unwrap().1, reply.len()),
                Err(error) => assert!(error.to_string().contains("nested"), "{error}"),
            }
        }
    }

    fn answer(&mut self, request: Request) -> Response {
        let (mut job, served) = (Job::new(request), &SlotSet::full());
        loop {
            let (indexes, store) = (&mut self.indexes, &mut self.store);
            match job.step(&mut Node { indexes, store, served, now_ms: NOW_MS }) {
                Step::Done(response) => return response,
                Step::Delete(db, keys) => {
                    keys.iter().for_each(|it| _ = store.remove(db, it, NOW_MS));
                }
                _ => {}
            }
        }
    }
}

impl Cluster for Shard {
    fn own_id(&self) -> NodeId {
        NodeId([0; _])
    }

    fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
        vec![(self.own_id(), SlotSet::full())]
    }

    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
        let answer = |(_, request)| self.forged.take().unwrap_or_else(|| self.answer(request));
        requests.into_iter().map(answer).collect()
    }

    fn pause(&mut self, _: u64) -> bool {
        false
    }

    fn elapsed_ms(&self) -> f64 {
        0.0
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use holdfast_types::random::Random;

    use super::*;

    #[allow(clippy::disallowed_methods, reason = "the seeds are files")]
    fn seeds(target: &str) -> Vec<Vec<u8>> {
        let folder = format!("{}/../../tests/fuzz/corpus/{target}", env!("CARGO_MANIFEST_DIR"));
        let files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        let mut seeds: Vec<_> = files.map(|path| std::fs::read(path).unwrap()).collect();
        seeds.sort();
        seeds
    }

    /// Replaces a few short runs of bytes by a part of a seed, an extreme number or any byte.
    fn mutated(random: &mut Random, seeds: &[Vec<u8>]) -> Vec<u8> {
        let extremes = [&b"0"[..], b"-1", b"nan", b"1e308", b"18446744073709551615", &[0xff; 9]];
        let mut below = |end: usize| random.below(end as u64) as usize;
        let mut data = seeds[below(seeds.len())].clone();
        for _ in 0..=below(3) {
            let (other, byte) = (&seeds[below(seeds.len())], [below(256) as u8]);
            let part = &other[below(other.len())..];
            let new = [&part[..part.len().min(below(12))], extremes[below(6)], &byte][below(3)];
            let at = below(data.len() + 1);
            data.splice(at..data.len().min(at + below(3)), new.iter().copied());
        }
        data
    }

    /// `HOLDFAST_MUTATIONS` sets how many inputs each entry point gets.
    #[test]
    fn mutated_seeds_of_the_fuzzers_cause_no_panic() {
        let count = std::env::var("HOLDFAST_MUTATIONS").map_or(400, |it| it.parse().unwrap());
        for (target, run) in [
            ("search", commands as fn(&[u8])),
            ("search_query", query),
            ("search_expression", expression),
            ("search_message", message),
        ] {
            let (seeds, mut random) = (seeds(target), Random::new(1));
            for data in (0..count).map(|_| mutated(&mut random, &seeds)).chain(seeds.clone()) {
                assert!(catch_unwind(|| run(&data)).is_ok(), "{target}: {}", data.escape_ascii());
            }
        }
    }

    #[test]
    fn a_large_key_of_a_hidden_slot_is_indexed_once_it_has_arrived() {
        let (mut shard, text) = (Shard::new(b""), "text ".repeat(40_000));
        let documents = |shard: &mut Shard| {
            shard.indexes.follow(&mut shard.store, NOW_MS, None);
            shard.indexes.summary().documents
        };
        let before = documents(&mut shard);
        shard.store.hide_slots(SlotSet::full());
        for (key, added) in [("x", 0), ("x", 0), ("y", 1)] {
            shard.run_with(&format!("HSET {key} t ?"), text.as_bytes());
            assert_eq!(documents(&mut shard), before + added);
        }
        shard.store.hide_slots(SlotSet::default());
        assert_eq!(documents(&mut shard), before + 2);
    }

    #[test]
    fn a_document_without_room_fails_queries_and_is_deleted_with_its_index() {
        let mut shard = Shard::new(b"");
        shard.indexes = Indexes::within(|_| false);
        shard.run_lines(b"FT.CREATE i PREFIX 1 log SCHEMA t TEXT");
        let text = (0..30_000).map(|n| format!("w{n}")).collect::<Vec<_>>().join(" ");
        shard.run_with("HSET log t ?", text.as_bytes());
        let mut ask = |line: &str| {
            let limits =
                Limits { default_dialect: 2, results_max: 99, timeout_ms: 0, bytes_max: 1 << 20 };
            let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            let state = (shard.indexes.catalog().clone(), shard.cursors.clone());
            let client = (0, Protocol::Resp2, Box::new(|_: &[u8], _| true) as _);
            coordinate(&mut Call::new(client, &args, limits, state, 2), &mut shard)
        };
        assert!(ask("FT.SEARCH i w1").unwrap_err().0.contains("no memory for the key 'log'"));
        assert!(ask("FT.INFO i").is_ok() && ask("FT.DROPINDEX i DD").is_ok());
        assert!(shard.store.stored_key(0, b"log").is_none());
    }

    #[test]
    fn the_seeds_are_messages_of_this_release() {
        for seed in seeds("search_message") {
            let is_message =
                Request::decode(&seed).is_ok() || Response::decode(&seed, &mut |_| Ok(())).is_ok();
            assert!(is_message || Catalog::decode(&seed).is_ok(), "{}", seed.escape_ascii());
        }
    }
}
