//! Tests of indexes and runs on a real store, and what they have in common.

mod answers;
mod appends;
mod bounds;
mod costs;
mod model;
mod pruning;

use holdfast_store::hash::Hash;
use holdfast_store::store::Change;
use holdfast_store::{HashSeed, Store, StoreConfig};
use holdfast_types::harness::Memory;
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::*;
use crate::query::{Query, QueryOptions};
use crate::rows::{Row, Value};
use crate::schema::tests::schema;
use crate::task::{Load, Markup, Selection};

/// A store, and an index that follows it.
struct Node {
    store: Store,
    index: Index,
    now_ms: i64,
    slots: SlotSet,
}

fn blob(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn loads(names: &str) -> Vec<Load> {
    let load = |name: &str| Load {
        source: name.into(),
        name: name.into(),
        is_typed: false,
        is_input: false,
    };
    names.split_whitespace().map(load).collect()
}

fn by(name: &str, is_descending: bool) -> Ranking {
    Ranking::Field { name: name.into(), is_descending }
}

fn text(value: &Value) -> String {
    String::from_utf8_lossy(&value.to_text().unwrap_or_default()).into()
}

fn key(row: &Row) -> &str {
    str::from_utf8(&row.key).unwrap()
}

impl Node {
    fn new(definition: &str) -> Self {
        let seed = HashSeed([1; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: false, seed });
        store.set_change_feed(true);
        store.take_changes();
        Self { store, index: Index::new(schema(definition), 1), now_ms: 1, slots: SlotSet::full() }
    }

    fn follow(&mut self) {
        for change in self.store.take_changes() {
            let Change::Key(db, key) = change else { panic!("{change:?}") };
            self.index.refresh(&Source { store: &self.store, db, now_ms: self.now_ms }, &key);
        }
    }

    fn hash(&self, fields: &[(&str, impl AsRef<[u8]>)]) -> Hash {
        let mut hash = Hash::new();
        for (name, value) in fields {
            hash.set(name.as_bytes(), value.as_ref(), &self.store.limits());
        }
        hash
    }

    fn put(&mut self, key: &str, value: holdfast_store::Value, expiry_ms: Option<i64>) {
        self.store.insert(0, key.as_bytes(), value, expiry_ms, self.now_ms);
        self.follow();
    }

    fn set(&mut self, key: &str, fields: &[(&str, impl AsRef<[u8]>)]) {
        self.put(key, self.hash(fields).into(), None);
    }

    fn set_json(&mut self, key: &str, json: &str) {
        let mut memory = Memory::new(0);
        memory
            .run(&[b"JSON.SET", b"k", b"$", json.as_bytes()], &mut ReplyBuf::new(Protocol::Resp2));
        self.put(key, holdfast_store::Value::Object(memory.keys.pop_first().unwrap().1), None);
    }

    fn delete(&mut self, key: &str) {
        self.store.remove(0, key.as_bytes(), self.now_ms);
        self.follow();
    }

    fn link(&self) {
        self.index.workers().iter().for_each(|worker| while worker.step() {});
    }

    /// All matches in dialect 2, with the vector as `$v`.
    fn selection(&self, query: &str, vector: &[f32]) -> Selection {
        let params = vec![(b"v".to_vec(), blob(vector))];
        let options = QueryOptions { dialect: 2, params, ..QueryOptions::default() };
        let parsed = Query::parse(query.as_bytes(), self.index.schema(), &options);
        Selection {
            query: parsed.unwrap_or_else(|error| panic!("{query}: {error:?}")),
            scorer: None,
            corpus: None,
            ranking: Ranking::Any,
            limit: usize::MAX,
            skipped: 0,
            loads_all: false,
            loads: Vec::new(),
            loads_all_matches: false,
            markup: Markup::default(),
            fold: None,
            batch: None,
            lower_limit: None,
        }
    }

    /// Returns the answer, if there is one, and the work of the step.
    fn step(&mut self, run: &mut Run) -> (Option<Rows>, usize) {
        let source = Source { store: &self.store, db: 0, now_ms: self.now_ms };
        while !self.index.refresh_due(&source) {}
        let mut work = Work::new(run.step_work);
        (run.step_with(&self.index, &source, &self.slots, &mut work).unwrap(), work.spent)
    }

    /// Returns the answer, and the work of each step.
    fn measure(&mut self, task: Task, step_work: usize) -> (Rows, Vec<usize>) {
        let (mut run, mut steps) = (Run { step_work, ..Run::new(task) }, Vec::new());
        loop {
            let (rows, work) = self.step(&mut run);
            steps.push(work);
            if let Some(rows) = rows {
                return (rows, steps);
            }
        }
    }

    /// The answer, which must be the same in the smallest steps.
    fn answer(&mut self, task: Task) -> Rows {
        let [large, small] = [STEP_WORK, 1].map(|work| self.measure(task.clone(), work).0);
        assert_eq!(format!("{large:?}"), format!("{small:?}"));
        large
    }

    fn select(&mut self, selection: Selection) -> Vec<Row> {
        self.answer(Task::Select(selection.into())).rows
    }

    fn keys(&mut self, query: &str) -> String {
        let rows = self.select(self.selection(query, &[0.0, 0.0]));
        rows.iter().map(key).collect::<Vec<_>>().join(" ")
    }

    /// Each line has a query and the keys that it finds.
    fn expect(&mut self, cases: &str) {
        for (query, keys) in cases.lines().map(|case| case.trim().rsplit_once(" ->").unwrap()) {
            assert_eq!(self.keys(query), keys.trim(), "{query}");
        }
    }
}
