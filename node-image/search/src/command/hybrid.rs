//! FT.HYBRID: a text query and a vector query, whose best rows are fused into one ranking.

use std::collections::BTreeMap;

use holdfast_types::Error;

use super::arguments::{Reader, over_limit};
use super::columns::Origin;
use super::options::{Options, Wanted};
use super::{Action, Joined, Request, Target, reply};
use crate::aggregate::Pipeline;
use crate::cursor::{Cursor, Paging};
use crate::query::{Query, QueryOptions};
use crate::rows::{self, Name, Ranking, Row, Rows, Value};
use crate::schema::{FieldKind, Schema, shown};

/// In the vector query, the names of the vector's parameter and of its distance.
const VECTOR: &str = "__hybrid_vector";
const DISTANCE: &str = "__hybrid_distance";

/// The VSIM clause.
#[derive(Default)]
struct Similarity<'a> {
    field: Name,
    /// `$name`, or the vector itself.
    vector: &'a [u8],
    count: Option<usize>,
    radius: Option<f64>,
    filter: Option<&'a [u8]>,
    /// In the syntax of a query: `$name: value;`.
    attributes: String,
    score_name: Option<Name>,
}

/// The COMBINE clause.
struct Fusion {
    method: Method,
    /// How many rows of each query take part.
    window: usize,
    score_name: Option<Name>,
}

#[derive(Clone, Copy)]
enum Method {
    /// The sum of `1 / (constant + rank)`.
    ReciprocalRank { constant: f64 },
    /// The weights of the text score and of the similarity.
    Linear([f64; 2]),
}

pub(super) fn plan(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let (mut options, mut pipeline) = (Options::new(request, &target), Pipeline::default());
    (options.query.dialect, options.query.has_unscored_tags) = (2, true);
    let (args, schema) = (&mut request.args, &target.schema);
    let (text, text_score_name) = read_search(args, &mut options)?;
    let similarity = Similarity::read(args)?;
    let (fusion, mut paging) = (Fusion::read(args, request.settings.results_max)?, None);
    while let Some(keyword) = args.keyword() {
        match keyword.as_str() {
            "PARAMS" | "TIMEOUT" | "FORMAT" | "DIALECT" => options.read(&keyword, args)?,
            // It allows any order, so also that of the scores.
            "NOSORT" => {}
            "WITHCURSOR" => {
                let index = (&target.key, target.name);
                paging = Some(Paging::read(args, index, request.settings.protocol)?);
            }
            step if pipeline.read(step, args)? => {}
            _ => return Err(args.unknown()),
        }
    }
    if paging.is_some() && pipeline.has_steps() {
        return Err(Error::new("SEARCH_PARSE_ARGS FT.HYBRID with WITHCURSOR can have only LOAD"));
    }
    let names = [text_score_name, similarity.score_name.clone()];
    add_scores(&mut pipeline, &names, &fusion)?;
    pipeline.ensure_window();
    pipeline.resolve(schema, &options.query.params)?;

    let wanted =
        |ranking| Wanted { limit: Some(fusion.window), ..Wanted::all(&pipeline.columns, ranking) };
    let query = parse_filter(text, schema, &options.query)?;
    let (text_task, text_merger) =
        options.select(query, Wanted { reads_scores: true, ..wanted(Ranking::Score) });
    let (query, is_euclidean) = similarity.query(schema, options.query.clone(), fusion.window)?;
    let nearest = Ranking::Field { name: DISTANCE.into(), is_descending: false };
    let (vector_task, vector_merger) = options.select(query, wanted(nearest));
    let tasks = vec![text_task, vector_task];
    Ok(request.read(target.key, tasks, options.timeout_ms, move |mut answers, joining| {
        let mut vectors = vector_merger.merge(answers.pop())?;
        for row in &mut vectors.rows {
            let distance = row.distance.unwrap_or(f64::NAN);
            row.score = if is_euclidean { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 };
        }
        let mut lists = [text_merger.merge(answers.pop())?, vectors];
        for (list, name) in lists.iter_mut().zip(&names) {
            for row in &mut list.rows {
                row.fields.extend(name.clone().map(|name| (name, Value::Number(row.score))));
            }
        }
        if let Some(paging) = paging {
            lists.iter_mut().try_for_each(|list| pipeline.columns.fill(&mut list.rows, joining))?;
            let [rows, second] = lists;
            return Ok(Joined::Cursor(Cursor { paging, rows, second: Some(second), rest: None }));
        }
        let [text_name, vector_name] = &names;
        let fused = fusion.fuse(lists, text_name.is_some() && text_name != vector_name);
        let Rows { total, rows } = pipeline.run(fused, joining)?;
        Ok(joining.reply(&reply::hybrid(total, rows, (joining.elapsed_ms)())))
    }))
}

/// The text of the SEARCH clause, and the name of its score.
fn read_search<'a>(
    args: &mut Reader<'a>,
    options: &mut Options,
) -> Result<(&'a [u8], Option<Name>), Error> {
    args.expect("SEARCH")?;
    let (text, mut score_name) = (args.bytes()?, None);
    while !args.take("VSIM") {
        match args.keyword().as_deref() {
            Some("SCORER") => options.read("SCORER", args)?,
            Some("YIELD_SCORE_AS") => score_name = Some(args.name()?),
            Some(_) => return Err(args.unknown()),
            None => return Err(args.invalid("Expected VSIM")),
        }
    }
    Ok((text, score_name))
}

/// Without a LOAD, a row has its key and its score. A score with a name is always there.
fn add_scores(
    pipeline: &mut Pipeline,
    names: &[Option<Name>],
    fusion: &Fusion,
) -> Result<(), Error> {
    if !pipeline.has_load() {
        pipeline.columns.add("__key".into(), Origin::Key)?;
    }
    let default = (!pipeline.has_load()).then(|| "__score".into());
    let combined = fusion.score_name.clone().or(default).map(|name| (name, Origin::Score));
    let named = names.iter().flatten().map(|name| (name.clone(), Origin::Join));
    pipeline.columns.prepend(named.chain(combined))
}

/// A query without a vector clause.
fn parse_filter(text: &[u8], schema: &Schema, options: &QueryOptions) -> Result<Query, Error> {
    let query = Query::parse(text, schema, options)?;
    if query.vectors.is_empty() {
        return Ok(query);
    }
    Err(Error::new("SEARCH_PARSE_ARGS Vector expressions are not allowed in FT.HYBRID. Use VSIM"))
}

impl<'a> Similarity<'a> {
    fn read(args: &mut Reader<'a>) -> Result<Self, Error> {
        let mut this = Self { field: args.property()?, vector: args.bytes()?, ..Self::default() };
        let is_knn = args.take("KNN");
        if is_knn || args.take("RANGE") {
            let mut args = args.counted()?;
            while let Some(keyword) = args.keyword() {
                match (keyword.as_str(), is_knn) {
                    ("K", true) => this.count = Some(args.size()?),
                    ("RADIUS", false) => this.radius = Some(args.number()?),
                    ("EF_RUNTIME" | "SHARD_K_RATIO", true) | ("EPSILON", false) => {
                        this.add_attribute(&keyword, &mut args)?;
                    }
                    ("YIELD_SCORE_AS", _) => this.score_name = Some(args.name()?),
                    _ => return Err(args.unknown()),
                }
            }
            if this.count.is_none() && this.radius.is_none() {
                return Err(args.invalid("KNN needs K, and RANGE needs RADIUS"));
            }
        }
        loop {
            if args.take("YIELD_SCORE_AS") {
                this.score_name = Some(args.name()?);
            } else if args.take("SHARD_K_RATIO") {
                this.add_attribute("SHARD_K_RATIO", args)?;
            } else if this.filter.is_none() && args.take("FILTER") {
                this.read_filter(args)?;
            } else {
                return Ok(this);
            }
        }
    }

    /// The filter and its options, which may follow their count.
    fn read_filter(&mut self, args: &mut Reader<'a>) -> Result<(), Error> {
        let mut counted = args.clone().size().is_ok().then(|| args.counted()).transpose()?;
        let args = counted.as_mut().unwrap_or(args);
        self.filter = Some(args.bytes()?);
        if args.take("POLICY") {
            let policy = match args.keyword().as_deref() {
                Some("ADHOC" | "ADHOC_BF") => "ADHOC_BF",
                Some("BATCHES") => "BATCHES",
                _ => return Err(args.unknown()),
            };
            self.attributes.push_str(&format!("$HYBRID_POLICY: {policy};"));
        }
        if args.take("BATCH_SIZE") {
            self.add_attribute("BATCH_SIZE", args)?;
        }
        counted.map_or(Ok(()), |mut counted| counted.end())
    }

    fn add_attribute(&mut self, name: &str, args: &mut Reader<'_>) -> Result<(), Error> {
        if self.attributes.contains(name) {
            return Err(args.invalid("It is given twice"));
        }
        self.attributes.push_str(&format!("${name}: {};", args.number()?));
        Ok(())
    }

    /// The query, and whether its metric is L2.
    fn query(
        &self,
        schema: &Schema,
        mut options: QueryOptions,
        window: usize,
    ) -> Result<(Query, bool), Error> {
        let Some(FieldKind::Vector(field)) = schema.field(&*self.field).map(|it| &it.kind) else {
            let name = shown(self.field.as_bytes());
            return Err(Error::text(format!(
                "SEARCH_PARSE_ARGS VSIM needs a VECTOR field, and `{name}` is none"
            )));
        };
        let name = self.vector.strip_prefix(b"$");
        let named = options.params.iter().find(|(known, _)| Some(known.as_slice()) == name);
        let vector = match (named, name) {
            (Some((_, vector)), _) => vector.clone(),
            (None, Some(name)) if self.vector.len() != field.blob_bytes() => {
                let name = shown(name);
                return Err(Error::text(format!(
                    "SEARCH_PARAM_NOT_FOUND Parameter not found `{name}`"
                )));
            }
            (None, _) => self.vector.to_vec(),
        };
        options.params.insert(0, (VECTOR.into(), vector));
        // The filter is valid by itself, so it cannot reach beyond its parentheses.
        let filter = self.filter.filter(|filter| filter.trim_ascii() != b"*");
        filter.map(|filter| parse_filter(filter, schema, &options)).transpose()?;
        let filter = filter.map(|filter| [b"(", filter, b")"].concat());
        let escape = |it: char| (it.is_ascii() && !it.is_ascii_alphanumeric()).then_some('\\');
        let name: String =
            self.field.chars().flat_map(|it| escape(it).into_iter().chain([it])).collect();
        let attributes = format!("=>{{{}$YIELD_DISTANCE_AS: {DISTANCE}}}", self.attributes);
        let text = if let Some(radius) = self.radius {
            let range = format!("@{name}:[VECTOR_RANGE {radius} ${VECTOR}]{attributes} ");
            [range.into_bytes(), filter.unwrap_or_default()].concat()
        } else {
            let count = self.count.unwrap_or(10).min(window);
            let nearest = format!("=>[KNN {count} @{name} ${VECTOR}]{attributes}");
            [filter.unwrap_or(b"*".to_vec()), nearest.into_bytes()].concat()
        };
        Ok((Query::parse(&text, schema, &options)?, field.metric == "L2"))
    }
}

impl Fusion {
    fn read(args: &mut Reader<'_>, results_max: usize) -> Result<Self, Error> {
        let method = Method::ReciprocalRank { constant: 60.0 };
        let mut this = Self { method, window: 20, score_name: None };
        if !args.take("COMBINE") {
            return Ok(this);
        }
        match args.keyword().as_deref() {
            Some("RRF") => {}
            Some("LINEAR") => this.method = Method::Linear([0.3, 0.7]),
            _ => return Err(args.unknown()),
        }
        // go-redis leaves out a count of 0.
        if args.clone().size().is_ok() {
            let mut args = args.counted()?;
            while let Some(keyword) = args.keyword() {
                match (keyword.as_str(), &mut this.method) {
                    ("CONSTANT", Method::ReciprocalRank { constant }) => {
                        *constant = args.parse("a number of at least 0", |it| *it >= 0.0)?;
                    }
                    ("ALPHA", Method::Linear([weight, _]))
                    | ("BETA", Method::Linear([_, weight])) => {
                        *weight = args.number()?;
                    }
                    ("WINDOW", _) => this.window = args.parse("at least 1", |it| *it > 0)?,
                    ("YIELD_SCORE_AS", _) => this.score_name = Some(args.name()?),
                    _ => return Err(args.unknown()),
                }
            }
        }
        if args.take("YIELD_SCORE_AS") {
            this.score_name = Some(args.name()?);
        }
        if this.window > results_max {
            return Err(over_limit(format!("WINDOW exceeds maximum of {results_max}")));
        }
        Ok(this)
    }

    /// Takes the rows of the text query and of the vector query, each in its own ranking. They may
    /// have two versions of a document, so one of them gives all fields. The text score, if it has
    /// a name, is the last field of its row.
    fn fuse(&self, lists: [Rows; 2], has_text_score: bool) -> Rows {
        let mut fused = BTreeMap::<Box<[u8]>, Row>::new();
        for (list, is_text) in lists.into_iter().zip([true, false]) {
            for (rank, mut row) in (1_u32..).zip(list.rows) {
                row.score = match self.method {
                    Method::ReciprocalRank { constant } => 1.0 / (constant + f64::from(rank)),
                    Method::Linear([alpha, beta]) => row.score * if is_text { alpha } else { beta },
                };
                if let Some(mut other) = fused.remove(&row.key) {
                    row.fields.extend(other.fields.pop().filter(|_| has_text_score));
                    row.score += other.score;
                }
                fused.insert(row.key.clone(), row);
            }
        }
        let mut rows: Vec<_> = fused.into_values().collect();
        rows.sort_unstable_by(|left, right| rows::compare(left, right, &Ranking::Score));
        Rows { total: rows.len() as u64, rows }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fused_row_has_the_fields_of_one_version() {
        let lists = [["old", "text"], ["new", "vector"]].map(|names| {
            let fields = names.map(|name| (Name::from(name), Value::Null)).into();
            Rows { total: 1, rows: vec![Row { fields, ..Row::default() }] }
        });
        let fusion = Fusion { method: Method::Linear([1.0; 2]), window: 1, score_name: None };
        let rows = fusion.fuse(lists, true).rows;
        let names: Vec<_> = rows[0].fields.iter().map(|(name, _)| &**name).collect();
        assert_eq!(names, ["new", "vector", "text"]);
    }
}
