//! The oracle for search: random documents and queries, and a plain scan of their history.
//!
//! A query overlaps writes, so each key may show any state that it had during the query. A reply
//! is right if some choice of those states gives it. Each version of a document has its own rank,
//! which identifies it in a reply and leaves no ties in a ranking.

mod load;
mod query;

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_types::random::Random;
use holdfast_wire::resp::Value;
pub use load::{Load, client};
pub use query::Query;

use crate::text;

/// The arguments of FT.CREATE after the name. The queries use the name `docs`.
pub const SCHEMA: &str = "PREFIX 1 doc: SCHEMA bin TAG tags TAG rank NUMERIC SORTABLE n NUMERIC \
    body TEXT NOSTEM vector VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

const TAGS: [&str; 5] = ["red", "green", "blue", "black", "white"];
const TERMS: [&str; 6] = ["alpha", "alto", "beta", "berg", "gamma", "gamut"];

/// A prime that is small enough for 32-bit distances to differ.
const RANKS: u64 = 1_000_003;

/// A hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Document {
    rank: u64,
    n: u64,
    /// A bit for each of [`TAGS`].
    tags: u64,
    /// A bit for each of [`TERMS`].
    terms: u64,
    /// When the key expires.
    pub expiry_ms: Option<i64>,
    /// When the field `tags` expires.
    pub tags_expiry_ms: Option<i64>,
}

impl Document {
    /// Its fields and their values.
    pub fn fields(&self) -> [(&'static str, Vec<u8>); 6] {
        let chosen = |all: &[&str], bits: u64, separator| {
            let chosen = all.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
            chosen.map(|(_, it)| *it).collect::<Vec<_>>().join(separator).into_bytes()
        };
        [
            ("bin", self.bin().into_bytes()),
            ("tags", chosen(&TAGS, self.tags, ",")),
            ("rank", self.rank.to_string().into_bytes()),
            ("n", self.n.to_string().into_bytes()),
            ("body", chosen(&TERMS, self.terms, " ")),
            ("vector", vector(self.rank as f32)),
        ]
    }

    fn bin(&self) -> String {
        format!("s{}", self.n % 4)
    }
}

/// The name of the key with this number.
pub fn key(number: usize) -> String {
    format!("doc:{number}")
}

fn vector(x: f32) -> Vec<u8> {
    [x, 0.0].into_iter().flat_map(f32::to_le_bytes).collect()
}

#[derive(Debug, Clone)]
struct Version {
    document: Option<Document>,
    /// From the request to its reply. Without a reply, it has no end.
    time_us: Range<i64>,
    may_be_evicted: bool,
}

/// Every write to every key. Times are Unix times in microseconds.
pub struct History {
    keys: Vec<Vec<Version>>,
    /// The key of each rank.
    owners: BTreeMap<u64, usize>,
}

impl History {
    /// For this many keys, none of which exists.
    pub fn new(keys: usize) -> Self {
        let absent = Version { document: None, time_us: i64::MIN..i64::MIN, may_be_evicted: false };
        Self { keys: vec![vec![absent]; keys], owners: BTreeMap::new() }
    }

    /// A new value for a key, or `None` to remove it. Some change only the expiry, and some expire
    /// within `ttl_ms`.
    pub fn choose(
        &mut self,
        random: &mut Random,
        key: usize,
        (now_ms, ttl_ms): (i64, u64),
    ) -> Option<Document> {
        let mut soon = || (random.below(6) == 0).then(|| now_ms + 2 + random.below(ttl_ms) as i64);
        let (expiry_ms, tags_expiry_ms) = (soon(), soon());
        match (random.below(8), self.keys[key].last()?.document) {
            (0, _) => None,
            (1, Some(same)) => Some(Document { expiry_ms, tags_expiry_ms, ..same }),
            _ => {
                let rank = (self.owners.len() as u64 + 1) * 618_041 % RANKS;
                assert!(self.owners.insert(rank, key).is_none(), "too many writes");
                let [n, tags, terms] = [100, 31, 63].map(|end| 1 + random.below(end));
                Some(Document { rank, n, tags, terms, expiry_ms, tags_expiry_ms })
            }
        }
    }

    /// Adds a write. Those of one key must come in order.
    pub fn record(&mut self, key: usize, document: Option<Document>, time_us: Range<i64>) {
        self.keys[key].push(Version { document, time_us, may_be_evicted: false });
    }

    /// Says what is wrong with the RESP2 reply to a query that ran during `time_us`.
    pub fn check(&self, query: &Query, time_us: &Range<i64>, reply: &Value) -> Result<(), String> {
        let parsed = query.parse(reply, &self.owners).ok_or_else(|| "it is malformed".to_owned());
        let verdict = parsed.and_then(|(total, rows)| self.compare(query, time_us, total, &rows));
        verdict.map_err(|why| format!("{query:?} during {time_us:?}: {why}\n{:.600}", text(reply)))
    }

    fn compare(
        &self,
        query: &Query,
        time_us: &Range<i64>,
        total: Option<usize>,
        rows: &[query::Row],
    ) -> Result<(), String> {
        let wrong = |key: usize, what| {
            Err(format!("doc:{key} is {what}; its states: {:?}", self.states(key, time_us)))
        };
        let (mut is_listed, mut positions) = (vec![false; self.keys.len()], Vec::new());
        for row in rows {
            let mut states = self.states(row.key, time_us).into_iter().flatten();
            let Some(document) = states.find(|it| row.shows(it) && query.matches(it)) else {
                return wrong(row.key, "stale");
            };
            if std::mem::replace(&mut is_listed[row.key], true) {
                return wrong(row.key, "repeated");
            }
            positions.push(query.position(&document));
        }
        let (offset, count) = query.page();
        let (first, last) = (positions.first().unwrap_or(&u64::MAX), positions.last());
        let is_before = |it: &Document| query.position(it) < *first;
        let is_after = |it: &Document| rows.len() == count && Some(&query.position(it)) > last;
        // How many of the other keys must, and how many may, match or come before the rows.
        let (mut matching, mut before) = ([rows.len(); 2], [0; 2]);
        for key in (0..self.keys.len()).filter(|key| !is_listed[*key]) {
            let states = self.states(key, time_us);
            let found: Vec<_> = states.iter().flatten().filter(|it| query.matches(it)).collect();
            let must_match = found.len() == states.len();
            let [precedes, follows] =
                [found.iter().any(|it| is_before(it)), found.iter().any(|it| is_after(it))];
            let must_precede = must_match && !follows;
            if must_precede && (!precedes || offset == 0) {
                return wrong(key, "missing");
            }
            matching[0] += usize::from(must_match);
            matching[1] += usize::from(precedes || follows);
            before[0] += usize::from(must_precede);
            before[1] += usize::from(precedes);
        }
        let end = if rows.len() < count { offset + rows.len() } else { usize::MAX };
        let totals = matching[0]..=matching[1].min(end);
        if !positions.is_sorted() || rows.len() > count {
            Err("the rows are out of order, or too many".to_owned())
        } else if before[0] > offset || before[1] < offset && !rows.is_empty() {
            Err(format!("{before:?} documents precede the page"))
        } else if total.is_some_and(|total| !totals.contains(&total)) {
            Err(format!("the total is not in {totals:?}"))
        } else {
            Ok(())
        }
    }

    /// What a key may have held at some time of this period.
    fn states(&self, key: usize, time_us: &Range<i64>) -> Vec<Option<Document>> {
        let versions = &self.keys[key];
        let first = versions.iter().rposition(|it| it.time_us.end < time_us.start).unwrap();
        let may_last =
            |expiry_ms: Option<i64>| expiry_ms.is_none_or(|it| time_us.start / 1000 <= it);
        let may_end = |expiry_ms: Option<i64>| expiry_ms.is_some_and(|it| time_us.end / 1000 >= it);
        let mut states = Vec::new();
        for version in versions[first..].iter().take_while(|it| it.time_us.start <= time_us.end) {
            if version.may_be_evicted || version.document.is_none_or(|it| may_end(it.expiry_ms)) {
                states.push(None);
            }
            if let Some(document) = version.document.filter(|it| may_last(it.expiry_ms)) {
                let (expiry_ms, untagged) =
                    (document.tags_expiry_ms, Document { tags: 0, ..document });
                states.extend(may_last(expiry_ms).then_some(Some(document)));
                states.extend(may_end(expiry_ms).then_some(Some(untagged)));
            }
        }
        states
    }
}
