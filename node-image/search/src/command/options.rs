//! The options that the query commands share, and the selection of documents across shards.

use std::sync::Arc;

use holdfast_types::Error;

use super::arguments::{Reader, over_limit};
use super::columns::{COLUMNS_MAX, Columns, PAYLOAD};
use super::valkey::COMPLETENESS;
use super::{Request, Target};
use crate::aggregate::Fold;
use crate::catalog::Kind;
use crate::corpus::Corpus;
use crate::query::{Query, QueryOptions};
use crate::rows::{self, Ranking, Row, Rows, Value};
use crate::schema::shown;
use crate::task::{Batch, Load, Markup, Scorer, Selection, Task};
use crate::text::Language;

const PARAMS_MAX: usize = 4096;
const KEYS_MAX: usize = 1 << 20;

/// The source of a [`Load`] for the PAYLOAD_FIELD.
pub(super) const PAYLOAD_SOURCE: &str = "__payload";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scoring {
    Shard(Scorer),
    /// BM25STD, divided by the highest score of all shards.
    Normalized,
    /// From the number of bits in which the query's payload and the document's differ.
    Hamming,
}

#[derive(Debug, Clone)]
pub(super) struct Options {
    pub(super) query: QueryOptions,
    pub(super) timeout_ms: Option<u64>,
    scoring: Scoring,
    payload: Vec<u8>,
    results_max: usize,
    corpus: Option<Arc<Corpus>>,
}

/// What a command wants of the documents that match.
pub(super) struct Wanted<'a> {
    pub(super) columns: &'a Columns,
    pub(super) ranking: Ranking,
    /// `None` for all, which fails if they are too many.
    pub(super) limit: Option<usize>,
    /// How many of the first rows need no fields.
    pub(super) skipped: usize,
    pub(super) reads_scores: bool,
    pub(super) loads_all_matches: bool,
    pub(super) markup: Markup,
    pub(super) fold: Option<Arc<Fold>>,
    pub(super) batch: Option<Batch>,
    pub(super) lower_limit: Option<usize>,
}

/// Makes one ranked list of the shards' answers to a selection.
#[derive(Debug)]
pub(super) struct Merger {
    nearest: Option<usize>,
    ranking: Ranking,
    limit: usize,
    /// The most matches, if the shards send all.
    matches_max: Option<usize>,
    scoring: Option<Scoring>,
    payload: Vec<u8>,
}

impl<'a> Wanted<'a> {
    /// All of them, without scores.
    pub(super) fn all(columns: &'a Columns, ranking: Ranking) -> Self {
        let markup = Markup::default();
        Self {
            columns,
            ranking,
            limit: None,
            skipped: 0,
            reads_scores: false,
            loads_all_matches: false,
            markup,
            fold: None,
            batch: None,
            lower_limit: None,
        }
    }
}

impl Options {
    pub(super) fn new(request: &Request<'_>, target: &Target<'_>) -> Self {
        let synonyms = request.entry(Kind::SYNONYMS, &target.key.name).cloned();
        let is_valkey = request.settings.is_valkey();
        let dialect = if is_valkey { 2 } else { request.settings.default_dialect };
        Self {
            query: QueryOptions { dialect, is_valkey, synonyms, ..QueryOptions::default() },
            timeout_ms: None,
            scoring: Scoring::Shard(Scorer::Bm25Std),
            payload: Vec::new(),
            results_max: request.settings.results_max,
            corpus: request.settings.corpus.clone(),
        }
    }

    /// Reads the option of the last keyword, or refuses it.
    pub(super) fn read(&mut self, keyword: &str, args: &mut Reader<'_>) -> Result<(), Error> {
        let query = &mut self.query;
        match keyword {
            "VERBATIM" => query.is_verbatim = true,
            "NOSTOPWORDS" => query.keeps_stop_words = true,
            "INORDER" => query.is_in_order = true,
            "SLOP" => query.slop = args.parse::<i32>("an integer", |_| true)?.try_into().ok(),
            "LANGUAGE" => query.language = Some(Language::parse(args.bytes()?)?),
            "INFIELDS" => query.in_fields = args.list(COLUMNS_MAX, Reader::name)?,
            "INKEYS" => {
                query.in_keys = args.list(KEYS_MAX, |it| it.bytes().map(Vec::from))?;
                if query.in_keys.is_empty() {
                    return Err(args.invalid("Expected at least one key"));
                }
            }
            "DIALECT" => query.dialect = args.parse("1 to 4", |it| (1..=4).contains(it))?,
            "PARAMS" => {
                if !query.params.is_empty() {
                    return Err(args.invalid("Parameters can be defined only once"));
                }
                let pair = |it: &mut Reader<'_>| Ok((it.bytes()?.to_vec(), it.bytes()?.to_vec()));
                query.params = args.list(PARAMS_MAX, pair)?;
                let mut names: Vec<_> = query.params.iter().map(|(name, _)| name).collect();
                names.sort_unstable();
                if let Some([name, ..]) = names.chunk_by(|a, b| a == b).find(|it| it.len() > 1) {
                    return Err(args.invalid(format!("Duplicate parameter `{}`", shown(name))));
                }
            }
            "TIMEOUT" => self.timeout_ms = Some(args.size()? as u64),
            "SCORER" => self.scoring = scoring(args)?,
            "PAYLOAD" => self.payload = args.bytes()?.to_vec(),
            // These name what every query does: stems and synonyms, and an exact count.
            "EXPANDER" if ["DEFAULT", "SBSTEM", "SYNONYM"].iter().any(|it| args.take(it)) => {}
            "FORMAT" if args.take("STRING") => {}
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            "EXPANDER" | "FORMAT" => {
                let value = shown(args.bytes()?);
                return Err(args.invalid(format!("`{value}` is not supported")));
            }
            other if COMPLETENESS.contains(&other) => {}
            _ => return Err(args.unknown()),
        }
        Ok(())
    }

    /// Whether a row has its final score before the join.
    pub(super) fn is_scored_by_shards(&self) -> bool {
        matches!(self.scoring, Scoring::Shard(_))
    }

    pub(super) fn select(&self, query: Query, wanted: Wanted<'_>) -> (Task, Merger) {
        let Wanted { columns, ranking, limit, skipped, reads_scores, .. } = wanted;
        let scoring = reads_scores.then_some(self.scoring);
        let mut loads = columns.loads();
        // The shards cannot choose the best rows by a score that only the join knows.
        let (scorer, can_limit) = match scoring {
            Some(Scoring::Shard(scorer)) => (Some(scorer), true),
            Some(Scoring::Normalized) => (Some(Scorer::Bm25Std), ranking == Ranking::Score),
            Some(Scoring::Hamming) if !self.payload.is_empty() => {
                let (source, name) = (PAYLOAD_SOURCE.into(), PAYLOAD.into());
                loads.push(Load { source, name, is_typed: false, is_input: false });
                (None, false)
            }
            Some(Scoring::Hamming) | None => (None, true),
        };
        let shard_limit = limit.filter(|limit| can_limit && *limit <= self.results_max);
        let is_unranked = shard_limit.is_none() && ranking == Ranking::Score;
        let merger = Merger {
            nearest: query.knn().map(|(count, _)| count),
            ranking: ranking.clone(),
            limit: limit.unwrap_or(usize::MAX),
            matches_max: shard_limit.is_none().then_some(self.results_max),
            scoring,
            payload: self.payload.clone(),
        };
        let selection = Selection {
            query,
            scorer,
            corpus: self.corpus.clone(),
            ranking: if is_unranked { Ranking::Any } else { ranking },
            limit: shard_limit.unwrap_or(self.results_max),
            skipped: if shard_limit.is_some() { skipped } else { 0 },
            loads_all: columns.has_all,
            loads,
            loads_all_matches: wanted.loads_all_matches,
            markup: wanted.markup,
            fold: wanted.fold,
            batch: wanted.batch,
            lower_limit: wanted.lower_limit,
        };
        (Task::Select(selection.into()), merger)
    }
}

impl Merger {
    pub(super) fn merge(&self, answer: Option<Rows>) -> Result<Rows, Error> {
        let Rows { mut total, mut rows } = answer.unwrap_or_default();
        if let Some(count) = self.nearest {
            sort_by_distance(&mut rows);
            rows.truncate(count);
            total = rows.len() as u64;
        }
        if let Some(most) = self.matches_max.filter(|most| total > *most as u64) {
            return Err(over_limit(format!(
                "The query matches {total} documents, and this command can process {most}. \
                 Narrow the query"
            )));
        }
        if self.scoring == Some(Scoring::Hamming) {
            rows.iter_mut().for_each(|row| row.score = hamming(&self.payload, row.get(PAYLOAD)));
        }
        let highest = rows.iter().map(|row| row.score).fold(0.0, f64::max);
        rows.sort_unstable_by(|left, right| rows::compare(left, right, &self.ranking));
        rows.truncate(self.limit);
        if self.scoring == Some(Scoring::Normalized) && highest > 0.0 {
            rows.iter_mut().for_each(|row| row.score /= highest);
        }
        Ok(Rows { total, rows })
    }
}

fn sort_by_distance(rows: &mut [Row]) {
    let distance = |row: &Row| row.distance.unwrap_or(f64::NAN);
    rows.sort_unstable_by(|left, right| {
        let distances = rows::compare_numbers(distance(left), distance(right));
        distances.then_with(|| rows::compare_keys(&left.key, &right.key))
    });
}

fn hamming(query: &[u8], payload: Option<&Value>) -> f64 {
    match payload {
        Some(Value::Text(payload)) if payload.len() == query.len() && !query.is_empty() => {
            let bits = query.iter().zip(payload).map(|(a, b)| f64::from((a ^ b).count_ones()));
            1.0 / (1.0 + bits.sum::<f64>())
        }
        _ => 0.0,
    }
}

fn scoring(args: &mut Reader<'_>) -> Result<Scoring, Error> {
    let name = shown(args.bytes()?);
    Ok(Scoring::Shard(match name.to_ascii_uppercase().as_str() {
        "BM25STD" => Scorer::Bm25Std,
        "BM25STD.TANH" => Scorer::Bm25StdTanh,
        "BM25" => Scorer::Bm25,
        "TFIDF" => Scorer::TfIdf,
        "TFIDF.DOCNORM" => Scorer::TfIdfDocNorm,
        "DISMAX" => Scorer::DisMax,
        "DOCSCORE" => Scorer::DocScore,
        "BM25STD.NORM" => return Ok(Scoring::Normalized),
        "HAMMING" => return Ok(Scoring::Hamming),
        _ => return Err(args.invalid(format!("No such scorer {name}"))),
    }))
}
