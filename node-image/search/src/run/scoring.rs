//! The formulas of the scorers, with the constants of Redis 8.

use crate::corpus::Corpus;
use crate::index::{Document, Index};
use crate::task::Scorer;

/// Redis has it as a `float`, which shows in the ninth digit of a score.
const K1: f64 = 1.2f32 as f64;
const B: f64 = 0.75;

const TANH_FACTOR: f64 = 4.0;

/// A scorer, and the statistics of the index when a run began.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scoring {
    scorer: Scorer,
    documents: f64,
    average_length: f64,
}

/// The part of BM25 that depends on the document, in single precision.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Saturation {
    base: f32,
    per_length: f32,
}

impl Saturation {
    /// [`Scoring::term`] for a rarity of 1. It rises with the frequency, and falls with the length.
    #[inline]
    pub(super) fn of(self, frequency: f32, length: u16) -> f32 {
        frequency * (K1 + 1.0) as f32
            / (frequency + self.base + self.per_length * f32::from(length))
    }
}

impl Scoring {
    pub(super) fn new(scorer: Scorer, index: &Index, corpus: Option<&Corpus>) -> Self {
        let (documents, length) = corpus.map_or(index.size(), |it| (it.documents, it.length));
        let average_length = length as f64 / documents.max(1) as f64;
        Self { scorer, documents: documents as f64, average_length }
    }

    /// The inverse document frequency of a term that this many documents have.
    pub(super) fn rarity(self, documents: usize) -> f64 {
        let (all, some) = (self.documents.max(1.0), documents as f64);
        let some = some.clamp(1.0, all);
        if self.is_standard() {
            ((all - some + 0.5) / (some + 0.5)).ln_1p()
        } else {
            (1.0 + all / some).log2().floor()
        }
    }

    pub(super) fn term(self, document: &Document, frequency: f64, rarity: f64) -> f64 {
        match self.scorer {
            Scorer::Bm25Std | Scorer::Bm25StdTanh => {
                let has_text = self.average_length > 0.0;
                let length = f64::from(document.length()) / self.average_length;
                let length = if has_text { length } else { 1.0 };
                rarity * frequency * (K1 + 1.0) / (frequency + K1 * (1.0 - B + B * length))
            }
            Scorer::Bm25 => {
                rarity * frequency / (frequency + K1 * (0.5 + 0.5 * self.average_length))
            }
            Scorer::TfIdf | Scorer::TfIdfDocNorm => frequency * rarity,
            Scorer::DisMax | Scorer::DocScore => frequency,
        }
    }

    /// `None` unless a score is the sum of its terms' BM25 scores, times that of the document.
    pub(super) fn saturation(self) -> Option<Saturation> {
        let (base, per_length) = match self.average_length {
            0.0 => (K1, 0.0),
            average => (K1 * (1.0 - B), K1 * B / average),
        };
        let saturation = Saturation { base: base as f32, per_length: per_length as f32 };
        (self.scorer == Scorer::Bm25Std).then_some(saturation)
    }

    /// For a range or another clause without a term.
    pub(super) fn filter(self, document: &Document) -> f64 {
        if self.is_standard() { 0.0 } else { self.term(document, 1.0, 1.0) }
    }

    /// Joins the scores of two parts of a union.
    pub(super) fn either(self, left: f64, right: f64) -> f64 {
        if self.scorer == Scorer::DisMax { left.max(right) } else { left + right }
    }

    /// Whether it prefers terms that are close to each other.
    pub(super) fn uses_spread(self) -> bool {
        matches!(self.scorer, Scorer::Bm25 | Scorer::TfIdf | Scorer::TfIdfDocNorm)
    }

    /// The score of a document from that of the query's root, and the positions of each part of
    /// the root that matched.
    pub(super) fn total(self, document: &Document, score: f64, parts: &[Vec<u32>]) -> f64 {
        let weighted = score * document.score;
        let per =
            |norm: u32| if norm == 0 { 0.0 } else { weighted / f64::from(norm) / spread(parts) };
        match self.scorer {
            Scorer::Bm25Std => weighted,
            Scorer::Bm25StdTanh => (weighted / TANH_FACTOR).tanh(),
            Scorer::Bm25 => per(1),
            Scorer::TfIdf => per(document.terms.as_ref().map_or(0, |terms| terms.frequency_max)),
            Scorer::TfIdfDocNorm => per(document.length()),
            Scorer::DisMax => score,
            Scorer::DocScore => document.score,
        }
    }

    fn is_standard(self) -> bool {
        matches!(self.scorer, Scorer::Bm25Std | Scorer::Bm25StdTanh)
    }
}

/// The root of the sum of the squared least distances between consecutive parts, rounded down.
fn spread(parts: &[Vec<u32>]) -> f64 {
    let located = || parts.iter().filter(|positions| !positions.is_empty());
    let squares = located().zip(located().skip(1)).map(|(left, right)| {
        let nearest = left.iter().flat_map(|position| {
            let above = right.partition_point(|other| other < position);
            let around = right.iter().skip(above.saturating_sub(1)).take(2);
            around.map(|other| other.abs_diff(*position))
        });
        f64::from(nearest.min().unwrap_or(0)).powi(2)
    });
    match squares.sum::<f64>() {
        0.0 => parts.len().saturating_sub(1).max(1) as f64,
        sum => sum.sqrt().floor(),
    }
}
