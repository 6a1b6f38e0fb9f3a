//! Random queries: their arguments, their meaning, and the rows of their replies.

use std::collections::BTreeMap;

use holdfast_types::random::Random;
use holdfast_wire::resp::Value;

use super::{Document, RANKS, TAGS, TERMS, vector};
use crate::text;

/// FT.SEARCH or FT.AGGREGATE on the index `docs`.
#[derive(Debug, Clone)]
pub struct Query {
    filter: Option<Filter>,
    shape: Shape,
}

#[derive(Debug, Clone)]
enum Filter {
    Tags(usize, usize),
    Range(u64, u64),
    Term(usize),
    /// The first two letters of a term.
    Prefix(usize),
    Not(Box<Filter>),
    And(Box<[Filter; 2]>),
    Or(Box<[Filter; 2]>),
}

#[derive(Debug, Clone, Copy)]
enum Shape {
    All,
    Page { offset: usize, count: usize, is_descending: bool },
    Nearest { count: usize, rank: u64 },
    Groups,
}

/// A document in a reply.
pub(super) struct Row {
    pub(super) key: usize,
    rank: u64,
    bin: Option<String>,
}

impl Row {
    pub(super) fn shows(&self, document: &Document) -> bool {
        self.rank == document.rank && self.bin.as_ref().is_none_or(|it| *it == document.bin())
    }
}

impl Query {
    /// Any kind of query.
    pub fn random(random: &mut Random) -> Self {
        let filter = (random.below(6) > 0).then(|| Filter::random(random, 3));
        let [offset, count] = [random.below(30), 1 + random.below(20)].map(|it| it as usize);
        let shape = match random.below(5) {
            0 => Shape::Page { offset, count, is_descending: random.below(2) == 0 },
            1 => Shape::Nearest { count, rank: random.below(RANKS) },
            2 => Shape::Groups,
            _ => Shape::All,
        };
        Self { filter, shape }
    }

    /// The command.
    pub fn args(&self) -> Vec<Vec<u8>> {
        let mut query =
            self.filter.as_ref().map_or("*".to_owned(), |it| format!("({})", it.text()));
        let (mut name, mut last) = ("FT.SEARCH", None);
        let options = match self.shape {
            Shape::All => "RETURN 1 rank LIMIT 0 100000".to_owned(),
            Shape::Page { offset, count, is_descending } => {
                let direction = if is_descending { "DESC" } else { "ASC" };
                format!("RETURN 1 rank SORTBY rank {direction} LIMIT {offset} {count}")
            }
            Shape::Nearest { count, rank } => {
                query += &format!("=>[KNN {count} @vector $v AS distance]");
                last = Some(vector(rank as f32 + 0.25));
                format!("RETURN 1 rank SORTBY distance LIMIT 0 {count} PARAMS 2 v")
            }
            Shape::Groups => {
                name = "FT.AGGREGATE";
                "GROUPBY 1 @bin REDUCE COUNT 0 AS count REDUCE TOLIST 1 @rank AS ranks".to_owned()
            }
        };
        let args = [name, "docs", &query, "DIALECT", "2"].into_iter().chain(options.split(' '));
        args.map(Vec::from).chain(last).collect()
    }

    pub(super) fn matches(&self, document: &Document) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.matches(document))
    }

    /// Rows ascend by this.
    pub(super) fn position(&self, document: &Document) -> u64 {
        match self.shape {
            Shape::All | Shape::Groups => 0,
            Shape::Page { is_descending: false, .. } => document.rank,
            Shape::Page { .. } => RANKS - document.rank,
            Shape::Nearest { rank, .. } => (4 * document.rank).abs_diff(4 * rank + 1),
        }
    }

    /// The offset and the count.
    pub(super) fn page(&self) -> (usize, usize) {
        match self.shape {
            Shape::All | Shape::Groups => (0, usize::MAX),
            Shape::Page { offset, count, .. } => (offset, count),
            Shape::Nearest { count, .. } => (0, count),
        }
    }

    /// The number of matches, if the reply has it, and the rows. `owners` has the key of each rank.
    pub(super) fn parse(
        &self,
        reply: &Value,
        owners: &BTreeMap<u64, usize>,
    ) -> Option<(Option<usize>, Vec<Row>)> {
        let (total, items) = reply.as_array()?.split_first()?;
        let (mut total, mut rows) = (total.as_integer()? as usize, Vec::new());
        let row = |rank: &Value, bin| {
            let rank = text(rank).parse().ok()?;
            Some(Row { key: *owners.get(&rank)?, rank, bin })
        };
        if matches!(self.shape, Shape::Groups) {
            total = 0;
            for group in items {
                let [_, bin, _, count, _, ranks] = group.as_array()? else { return None };
                total += text(count).parse::<usize>().ok()?;
                for rank in ranks.as_array()? {
                    rows.push(row(rank, Some(text(bin)))?);
                }
            }
            return Some((Some(total), rows));
        }
        for pair in items.chunks(2) {
            let [key, fields] = pair else { return None };
            let [_, rank] = fields.as_array()? else { return None };
            rows.push(row(rank, None).filter(|row| super::key(row.key) == text(key))?);
        }
        match self.shape {
            Shape::Nearest { .. } => (total == rows.len()).then_some((None, rows)),
            _ => Some((Some(total), rows)),
        }
    }
}

impl Filter {
    fn random(random: &mut Random, depth: u64) -> Self {
        let [tag, other, term] = [5, 5, 6].map(|end| random.below(end) as usize);
        let (low, width) = (random.below(100), random.below(60));
        let kind = random.below(if depth == 0 { 4 } else { 8 });
        let mut inner = || Self::random(random, depth - 1);
        match kind {
            0 => Self::Tags(tag, other),
            1 => Self::Range(low, low + width),
            2 => Self::Term(term),
            3 => Self::Prefix(term),
            4 => Self::Not(inner().into()),
            5 => Self::Or([inner(), inner()].into()),
            _ => Self::And([inner(), inner()].into()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Tags(one, other) if one == other => format!("@tags:{{{}}}", TAGS[*one]),
            Self::Tags(one, other) => format!("@tags:{{{} | {}}}", TAGS[*one], TAGS[*other]),
            Self::Range(low, high) => format!("@n:[({low} {high}]"),
            Self::Term(term) => TERMS[*term].to_owned(),
            Self::Prefix(term) => format!("@body:{}*", &TERMS[*term][..2]),
            Self::Not(inner) => format!("-({})", inner.text()),
            Self::And(both) => format!("({}) ({})", both[0].text(), both[1].text()),
            Self::Or(both) => format!("({}) | ({})", both[0].text(), both[1].text()),
        }
    }

    fn matches(&self, document: &Document) -> bool {
        match self {
            Self::Tags(one, other) => document.tags & (1 << one | 1 << other) != 0,
            Self::Range(low, high) => *low < document.n && document.n <= *high,
            Self::Term(term) => document.terms >> term & 1 == 1,
            // The terms come in pairs.
            Self::Prefix(term) => document.terms >> (term & !1) & 3 != 0,
            Self::Not(inner) => !inner.matches(document),
            Self::And(both) => both.iter().all(|it| it.matches(document)),
            Self::Or(both) => both.iter().any(|it| it.matches(document)),
        }
    }
}
