//! The parameters of a VECTOR field.

use holdfast_types::Error;
use holdfast_vectors::{Element, Metric, Space, VectorIndex};

use super::{Args, NOT_CONVERTED, bad_argument, shown};
use crate::text;

const DIMENSIONS_MAX: usize = 32_768;
const M_MAX: usize = 512;

/// The limit of EF_CONSTRUCTION, and of EF_RUNTIME in a schema.
const EF_MAX: usize = 65_536;

const ELEMENTS: [&str; 6] = ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8"];
const COMPRESSIONS: [&str; 6] = ["LVQ8", "LVQ4", "LVQ4x4", "LVQ4x8", "LeanVec4x8", "LeanVec8x8"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Flat,
    Hnsw,
    /// Served by the HNSW graph.
    Vamana,
}

impl Algorithm {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Flat => "FLAT",
            Self::Hnsw => "HNSW",
            Self::Vamana => "SVS-VAMANA",
        }
    }
}

/// The parameters as they were given, or their defaults.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VectorOptions {
    pub(crate) algorithm: Algorithm,
    /// TYPE, in upper case.
    pub(crate) element: &'static str,
    pub(crate) dimensions: usize,
    /// `L2`, `IP` or `COSINE`.
    pub(crate) metric: &'static str,
    /// M, or GRAPH_MAX_DEGREE, which corresponds to twice that.
    pub(crate) degree: usize,
    /// Also CONSTRUCTION_WINDOW_SIZE.
    pub(crate) ef_construction: usize,
    /// Also SEARCH_WINDOW_SIZE.
    pub(crate) ef_runtime: usize,
    pub(crate) epsilon: f64,
    /// Each kind means 8 bits a dimension.
    pub(crate) compression: Option<&'static str>,
    /// Only for FT.INFO, as is `reduce`. The quantization needs no training.
    pub(crate) training_threshold: Option<usize>,
    pub(crate) reduce: Option<usize>,
}

impl VectorOptions {
    pub(super) fn parse(args: &mut Args<'_>) -> Result<Self, Error> {
        let algorithms = [Algorithm::Flat, Algorithm::Hnsw, Algorithm::Vamana];
        let algorithm = algorithms.into_iter().find(|algorithm| args.eat(algorithm.name()));
        let algorithm = algorithm
            .ok_or_else(|| bad_argument("vector similarity algorithm", "Unknown argument"))?;
        let what = "vector similarity number of parameters";
        let count = text::count(args.value(what)?);
        let count = count.ok_or_else(|| bad_argument(what, NOT_CONVERTED))?;
        if count % 2 == 1 {
            return Err(Error::text(format!(
                "Bad number of arguments for vector similarity index: got {count} but expected \
                 even number as algorithm parameters (should be submitted as named arguments)"
            )));
        }
        let left = args.0.len();
        let given = args.0.split_off(..count);
        let given = given
            .ok_or_else(|| Error::text(format!("Expected {count} parameters but got {left}")))?;
        let mut options = Self {
            algorithm,
            element: "",
            dimensions: 0,
            metric: "",
            degree: if algorithm == Algorithm::Vamana { 32 } else { 16 },
            ef_construction: 200,
            ef_runtime: 10,
            epsilon: 0.01,
            compression: None,
            training_threshold: None,
            reduce: None,
        };
        for [name, value] in given.as_chunks().0 {
            options.set(name, value)?;
        }
        options.check()?;
        Ok(options)
    }

    /// The size of a vector in a hash or a query.
    pub(crate) fn blob_bytes(&self) -> usize {
        self.dimensions
            * match self.element {
                "FLOAT64" => 8,
                "FLOAT32" => 4,
                "FLOAT16" | "BFLOAT16" => 2,
                _ => 1,
            }
    }

    pub(crate) fn space(&self) -> Space {
        let element = match self.element {
            "FLOAT64" => Element::Float64,
            "FLOAT16" => Element::Float16,
            "BFLOAT16" => Element::BFloat16,
            "INT8" => Element::Int8,
            "UINT8" => Element::Uint8,
            _ => Element::Float32,
        };
        let metric = match self.metric {
            "IP" => Metric::InnerProduct,
            "COSINE" => Metric::Cosine,
            _ => Metric::L2,
        };
        let space = Space::new(element, self.dimensions, metric);
        if self.compression.is_some() { space.quantized() } else { space }
    }

    pub(crate) fn new_index(&self, seed: u64) -> VectorIndex {
        let m = match self.algorithm {
            Algorithm::Flat => return VectorIndex::flat(self.space()),
            Algorithm::Hnsw => self.degree,
            Algorithm::Vamana => self.degree.div_ceil(2),
        };
        VectorIndex::hnsw(self.space(), m, self.ef_construction, seed)
    }

    fn set(&mut self, given: &[u8], value: &[u8]) -> Result<(), Error> {
        use Algorithm::{Flat, Hnsw, Vamana};
        let (algorithm, name) = (self.algorithm.name(), shown(given).to_ascii_uppercase());
        let bad = |reason: String| {
            bad_argument(&format!("vector similarity {algorithm} index `{name}`"), &reason)
        };
        let count = |min, max| {
            let count = text::count(value).filter(|count| (min..=max).contains(count));
            count.ok_or_else(|| bad(format!("Value is outside acceptable bounds, {min} to {max}")))
        };
        let one_of = |names: &[&'static str]| {
            let found = names.iter().find(|name| value.eq_ignore_ascii_case(name.as_bytes()));
            found.copied().ok_or_else(|| bad(format!("Unknown argument, use {}", names.join(", "))))
        };
        match (name.as_str(), self.algorithm) {
            ("TYPE", Vamana) => self.element = one_of(&["FLOAT32", "FLOAT16"])?,
            ("TYPE", _) => self.element = one_of(&ELEMENTS)?,
            ("DIM", _) => self.dimensions = count(1, DIMENSIONS_MAX)?,
            ("DISTANCE_METRIC", _) => self.metric = one_of(&["L2", "IP", "COSINE"])?,
            // Hints for an allocator. Ours grows in small steps.
            ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = count(0, usize::MAX)?,
            ("M", Hnsw) => self.degree = count(1, M_MAX)?,
            ("GRAPH_MAX_DEGREE", Vamana) => self.degree = count(1, 2 * M_MAX)?,
            ("EF_CONSTRUCTION", Hnsw) | ("CONSTRUCTION_WINDOW_SIZE", Vamana) => {
                self.ef_construction = count(1, EF_MAX)?;
            }
            ("EF_RUNTIME", Hnsw) | ("SEARCH_WINDOW_SIZE", Vamana) => {
                self.ef_runtime = count(1, EF_MAX)?;
            }
            ("EPSILON", Hnsw | Vamana) => {
                let epsilon = text::number(value).filter(|it| it.is_finite() && *it >= 0.0);
                self.epsilon = epsilon.ok_or_else(|| bad(NOT_CONVERTED.into()))?;
            }
            ("COMPRESSION", Vamana) => self.compression = Some(one_of(&COMPRESSIONS)?),
            ("TRAINING_THRESHOLD", Vamana) => {
                self.training_threshold = Some(count(1, usize::MAX)?);
            }
            ("REDUCE", Vamana) => self.reduce = Some(count(1, DIMENSIONS_MAX)?),
            (_, Flat | Hnsw | Vamana) => {
                return Err(bad_argument(&format!("algorithm {algorithm}"), &shown(given)));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Error> {
        if self.reduce.is_some() && !self.compression.is_some_and(|it| it.starts_with("LeanVec")) {
            return Err(Error::new("REDUCE is irrelevant when compression is not of type LeanVec"));
        }
        let missing = match self {
            Self { element: "", .. } => "TYPE",
            Self { dimensions: 0, .. } => "DIM",
            Self { metric: "", .. } => "DISTANCE_METRIC",
            _ => return Ok(()),
        };
        Err(Error::text(format!(
            "Missing mandatory parameter: cannot create {} index without specifying {missing} \
             argument",
            self.algorithm.name()
        )))
    }
}
