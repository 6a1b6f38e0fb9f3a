//! FT.SPELLCHECK: for each term of a query that no document has, the similar terms that some have.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::Error;

use super::arguments::over_limit;
use super::options::Options;
use super::{Action, Joining, Request, Target, reply};
use crate::catalog::{Arguments, Kind};
use crate::query::Query;
use crate::rows::{Rows, compare_numbers};
use crate::schema::shown;
use crate::task::Task;
use crate::text::{fold, is_within_distance};

/// Each term is compared with all the terms of the index.
const TERMS_MAX: usize = 128;

#[derive(Default)]
struct Check {
    distance: usize,
    included: BTreeMap<Vec<u8>, Arguments>,
    excluded: BTreeMap<Vec<u8>, Arguments>,
}

pub(super) fn plan(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let mut options = Options::new(request, &target);
    let (text, mut check) = (request.args.bytes()?, Check { distance: 1, ..Check::default() });
    while let Some(keyword) = request.args.keyword() {
        let args = &mut request.args;
        match keyword.as_str() {
            "DISTANCE" => check.distance = args.parse("1 to 4", |it| (1..=4).contains(it))?,
            "DIALECT" | "PARAMS" | "TIMEOUT" => options.read(&keyword, args)?,
            "TERMS" => {
                let dictionaries = match args.keyword().as_deref() {
                    Some("INCLUDE") => &mut check.included,
                    Some("EXCLUDE") => &mut check.excluded,
                    _ => return Err(args.unknown()),
                };
                let name = args.bytes()?;
                let missing = || Error::text(format!("Dict does not exist: {}", shown(name)));
                dictionaries.insert(
                    name.to_vec(),
                    request.entry(Kind::DICTIONARY, name).ok_or_else(missing)?.clone(),
                );
            }
            _ => return Err(args.unknown()),
        }
    }
    let mut terms = Query::parse(text, &target.schema, &options.query)?.terms();
    let mut seen = BTreeSet::new();
    terms.retain(|term| seen.insert(term.clone()));
    if terms.len() > TERMS_MAX {
        return Err(over_limit(format!("FT.SPELLCHECK takes at most {TERMS_MAX} terms")));
    }
    let similar =
        |term: &String| Task::SimilarTerms { term: term.clone(), distance: check.distance };
    let tasks = terms.iter().map(similar).chain([Task::Statistics]).collect();
    Ok(request.read(target.key, tasks, options.timeout_ms, move |mut answers, joining| {
        let statistics = answers.pop().unwrap_or_default().rows;
        let documents = statistics.iter().filter_map(|it| it.get("num_docs")?.to_number()).sum();
        let corrections = check.correct(terms.into_iter().zip(answers), documents, joining)?;
        Ok(joining.reply(&reply::suggestions(&corrections)))
    }))
}

impl Check {
    /// A suggestion's score is the share of the documents that have it.
    fn correct(
        &self,
        terms: impl Iterator<Item = (String, Rows)>,
        documents: f64,
        joining: &Joining<'_>,
    ) -> Result<Vec<reply::Correction>, Error> {
        let [included, excluded] = [&self.included, &self.excluded].map(|dictionaries| {
            dictionaries
                .values()
                .flat_map(|it| it.iter())
                .map(|it| fold(it))
                .collect::<BTreeSet<_>>()
        });
        let mut corrections = Vec::new();
        for (term, similar) in terms {
            let mut scores = BTreeMap::<_, f64>::new();
            for row in similar.rows {
                *scores.entry(fold(&row.key)).or_default() += row.score;
            }
            if scores.contains_key(&term) || excluded.contains(&term) {
                continue;
            }
            for known in &included {
                let is_similar = is_within_distance(&term, known, self.distance);
                joining.spend(if is_similar {
                    size_of::<reply::Item>() + known.len()
                } else {
                    0
                })?;
                if is_similar {
                    scores.entry(known.clone()).or_default();
                }
            }
            let scores = scores.into_iter().filter(|(text, _)| !excluded.contains(text));
            let mut scores: Vec<_> =
                scores.map(|(it, count)| (it, count / documents.max(1.0))).collect();
            scores.sort_by(|(_, left), (_, right)| compare_numbers(*right, *left));
            corrections.push((term, scores));
        }
        Ok(corrections)
    }
}
