//! Compares random queries with a plain evaluation, while keys change between their steps.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_store::geo::Point;
use holdfast_types::random::Random;
use holdfast_wire::slot::key_slot;

use super::*;
use crate::rows::compare;

const SCHEMA: &str = "SCHEMA t TEXT NOSTEM g TAG INDEXMISSING n NUMERIC l GEO \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 \
                      v AS h VECTOR HNSW 10 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 \
                      M 4 EF_CONSTRUCTION 16";
const KEYS: u64 = 200;

#[derive(Debug, Clone)]
struct Version {
    /// Is in a field that is not indexed.
    stamp: u64,
    terms: Vec<String>,
    tags: Vec<u64>,
    number: u64,
    point: [f32; 2],
    expiry_ms: Option<i64>,
    tags_expiry_ms: Option<i64>,
}

type Test = Box<dyn Fn(&Version) -> bool>;

struct Model {
    node: Node,
    random: Random,
    versions: BTreeMap<String, Version>,
    /// The keys that have matched throughout the current run.
    always: BTreeSet<String>,
}

fn squared(point: [f32; 2]) -> f64 {
    f64::from(point[0] * point[0] + point[1] * point[1])
}

impl Model {
    /// A few terms are common. The others come and go, so that their ids are used again.
    fn term(&mut self) -> String {
        let choices = if self.random.below(3) == 0 { 300 } else { 5 };
        format!("w{}", self.random.below(choices))
    }

    fn write(&mut self, key: u64, may_vanish: bool) {
        let (key, now_ms) = (format!("k{key}"), self.node.now_ms);
        if may_vanish && self.random.below(8) == 0 {
            self.versions.remove(&key);
            self.always.remove(&key);
            return self.node.delete(&key);
        }
        let terms = (0..self.random.below(5)).map(|_| self.term()).collect();
        let random = &mut self.random;
        let mut soon =
            || (may_vanish && random.below(8) == 0).then(|| now_ms + random.below(40) as i64);
        let (expiry_ms, tags_expiry_ms) = (soon(), soon());
        let mut version = Version {
            stamp: random.next_u64(),
            terms,
            tags: (0..random.below(3)).map(|_| random.below(12)).collect(),
            number: random.below(100),
            point: [0; 2].map(|_| random.below(40) as f32),
            expiry_ms,
            tags_expiry_ms,
        };
        if let Some(former) = self.versions.get(&key).filter(|_| random.below(2) == 0) {
            (version.terms, version.point) = (former.terms.clone(), former.point);
        }
        let tags: Vec<_> = version.tags.iter().map(u64::to_string).collect();
        let mut fields = vec![
            ("stamp", version.stamp.to_string().into_bytes()),
            ("t", version.terms.join(" ").into()),
            ("n", version.number.to_string().into()),
            ("l", format!("{},{}", version.point[0], version.point[1]).into()),
            ("v", blob(&version.point)),
        ];
        fields.extend((!tags.is_empty()).then(|| ("g", tags.join(",").into())));
        let mut hash = self.node.hash(&fields);
        hash.set_expiry(b"g", tags_expiry_ms, &self.node.store.limits());
        self.node.put(&key, hash.into(), expiry_ms);
        self.versions.insert(key, version);
    }

    /// What happens between two steps. The first keys are rewritten every time.
    fn change(&mut self) {
        let count = if self.random.below(100) == 0 { 150 } else { self.random.below(3) };
        (0..4).for_each(|key| self.write(key, false));
        for _ in 0..count {
            let key = 4 + self.random.below(KEYS);
            self.write(key, true);
        }
        for worker in self.node.index.workers() {
            (0..self.random.below(24)).for_each(|_| _ = worker.step());
        }
        self.node.now_ms += 1;
        let is_live = |expiry_ms: Option<i64>| expiry_ms.is_none_or(|it| it >= self.node.now_ms);
        self.versions.retain(|_, version| {
            version.tags.retain(|_| is_live(version.tags_expiry_ms));
            is_live(version.expiry_ms)
        });
    }

    fn leaf(&mut self) -> (String, Test) {
        let (term, next) = (self.term(), self.term());
        let (tag, low, width) =
            (self.random.below(12), self.random.below(100), self.random.below(100));
        let has = |test: Box<dyn Fn(&str) -> bool>| -> Test {
            Box::new(move |it| it.terms.iter().any(|term| test(term)))
        };
        match self.random.below(12) {
            0 => (term.clone(), has(Box::new(move |it| it == term))),
            1 => (format!("{term}*"), has(Box::new(move |it| it.starts_with(&term)))),
            2 => (format!("*{tag}"), has(Box::new(move |it| it.ends_with(&tag.to_string())))),
            3 => {
                let (text, pair) = (format!("\"{term} {next}\""), [term, next]);
                (text, Box::new(move |it| it.terms.windows(2).any(|it| it == pair)))
            }
            4 | 5 => {
                let tags: Vec<_> = (0..=tag).map(|tag| tag.to_string()).collect();
                (
                    format!("@g:{{{}}}", tags.join("|")),
                    Box::new(move |it| it.tags.iter().any(|it| *it <= tag)),
                )
            }
            6 => {
                ("@g:{1*}".into(), Box::new(|it| it.tags.iter().any(|it| [1, 10, 11].contains(it))))
            }
            7 => ("ismissing(@g)".into(), Box::new(|it| it.tags.is_empty())),
            8 => {
                let point = |[x, y]: [f32; 2]| Point::new(x.into(), y.into()).unwrap();
                let metres = 31_313.13 * (width + 1) as f64;
                let stored = move |it| Point::from_score(point(it).score());
                let test =
                    move |it: &Version| point([20.0; 2]).distance(stored(it.point)) <= metres;
                (format!("@l:[20 20 {metres} m]"), Box::new(test))
            }
            9 => {
                let text = format!("@v:[VECTOR_RANGE {} $v]", width * 20);
                (text, Box::new(move |it| squared(it.point) <= width as f64 * 20.0))
            }
            _ => {
                let text = format!("@n:[({} {low}]", low as i64 - width as i64);
                (text, Box::new(move |it| it.number <= low && it.number + width > low))
            }
        }
    }

    fn query(&mut self, depth: u64) -> (String, Test) {
        if depth == 0 {
            return self.leaf();
        }
        let ((left, first), (right, second)) = (self.query(depth - 1), self.query(depth - 1));
        match self.random.below(8) {
            0..3 => (format!("({left} {right})"), Box::new(move |it| first(it) && second(it))),
            3..6 => (format!("({left} | {right})"), Box::new(move |it| first(it) || second(it))),
            6 => (format!("(-{left} ~{right})"), Box::new(move |it| !first(it))),
            _ => ("(*)".into(), Box::new(|_| true)),
        }
    }

    /// Runs one query. Returns how many keys matched throughout although they were rewritten.
    fn check(&mut self) -> usize {
        let (depth, limit) =
            (self.random.below(3), [1, 3, 10, 1000][self.random.below(4) as usize]);
        let (mut query, test) = self.query(depth);
        let knn = ["v", "h"].get(self.random.below(5) as usize);
        let ranking = by(if knn.is_some() { "d" } else { "n" }, knn.is_none() && limit == 3);
        query.extend(knn.map(|field| format!("=>[KNN {limit} @{field} $v AS d]")));
        let base = self.node.selection(&query, &[0.0, 0.0]);
        let selection =
            Selection { ranking: ranking.clone(), limit, loads: loads("stamp"), ..base };
        let step_work = [30, 100, 500][self.random.below(3) as usize];
        let mut run = Run { step_work, ..Run::new(Task::Select(selection.into())) };
        // The row of each version that matched at a step, and the keys that did at all steps.
        let mut seen: BTreeMap<String, BTreeMap<u64, Row>> = BTreeMap::new();
        self.always = self.versions.keys().cloned().collect();
        self.node.slots = SlotSet::full();
        let answer = (0..10_000).find_map(|_| {
            for (key, version) in self.versions.iter().filter(|(_, version)| test(version)) {
                let sorted =
                    if knn.is_some() { squared(version.point) } else { version.number as f64 };
                let row = || Row {
                    key: key.as_bytes().into(),
                    sort_key: Value::Number(sorted),
                    ..Row::default()
                };
                seen.entry(key.clone()).or_default().entry(version.stamp).or_insert_with(row);
            }
            self.always.retain(|key| self.versions.get(key).is_some_and(&test));
            if self.random.below(200) == 0 {
                let key = self.versions.keys().nth(self.random.below(20) as usize).unwrap();
                self.node.slots.remove(key_slot(key.as_bytes()));
            }
            let rows = self.node.step(&mut run).0;
            if rows.is_none() {
                self.change();
            }
            rows
        });
        let Rows { total, rows } = answer.unwrap_or_else(|| panic!("{query} does not end"));
        seen.retain(|key, _| self.node.slots.contains(key_slot(key.as_bytes())));
        let mut always = std::mem::take(&mut self.always);
        always.retain(|key| seen.contains_key(key));
        let keys: BTreeSet<_> = rows.iter().map(key).collect();
        assert_eq!(keys.len(), rows.len(), "{query}: a key is repeated");
        assert_eq!(rows.len(), limit.min(total as usize), "{query}");
        assert!(rows.is_sorted_by(|a, b| compare(a, b, &ranking).is_lt()), "{query}");
        let least = if knn.is_some() { always.len().min(limit) } else { always.len() };
        assert!((least..=seen.len()).contains(&(total as usize)), "{query}: {total} {least}");
        for row in &rows {
            let stamp = text(row.get("stamp").unwrap()).parse().unwrap();
            let version = seen.get(key(row)).and_then(|versions| versions.get(&stamp));
            assert_eq!(version.map(|it| &it.sort_key), Some(&row.sort_key), "{query}: {row:?}");
        }
        for key in always.iter().filter(|key| !keys.contains(key.as_str()) && knn != Some(&"h")) {
            let is_beyond = |it| compare(it, &rows[limit - 1], &ranking).is_gt();
            assert!(
                rows.len() == limit && seen[key].values().any(is_beyond),
                "{query} misses {key}"
            );
        }
        always.iter().filter(|key| seen[*key].len() > 1).count()
    }
}

#[test]
fn a_run_misses_and_repeats_nothing_while_keys_change() {
    let mut rewritten = 0;
    for seed in 0..3 {
        let (node, random) = (Node::new(SCHEMA), Random::new(seed));
        let mut model = Model { node, random, versions: BTreeMap::new(), always: BTreeSet::new() };
        (0..KEYS).for_each(|key| model.write(key, false));
        rewritten += (0..50).map(|_| model.check()).sum::<usize>();
    }
    assert!(rewritten > 200, "{rewritten}");
}
