//! FT.AGGREGATE: what the shards do of its pipeline, and whether its cursor reads in batches.

use std::sync::Arc;

use holdfast_types::Error;

use super::columns::Origin;
use super::options::{Options, Wanted};
use super::reply::{self, Part};
use super::{Action, Joined, Request, Target};
use crate::aggregate::{Pipeline, Share};
use crate::cursor::{Cursor, Paging};
use crate::query::Query;
use crate::rows::{Ranking, Rows, compare_keys};
use crate::task::{Batch, Task};

/// A cursor takes a result this small at once, so that later writes do not change it.
const WHOLE_ROWS_MAX: usize = if cfg!(test) { 8 } else { 1000 };

pub(super) fn plan(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let (mut options, mut pipeline) = (Options::new(request, &target), Pipeline::default());
    let (args, settings) = (&mut request.args, request.settings);
    let (text, mut paging) = (args.bytes()?, None);
    while let Some(keyword) = args.keyword() {
        match keyword.as_str() {
            "ADDSCORES" => pipeline.columns.add("__score".into(), Origin::Score)?,
            "WITHCURSOR" => {
                paging = Some(Paging::read(args, (&target.key, target.name), settings.protocol)?);
            }
            step if pipeline.read(step, args)? => {}
            other => options.read(other, args)?,
        }
    }
    let query = Query::parse(text, &target.schema, &options.query)?;
    let distances = query.distance_names();
    pipeline.columns.prepend(distances.iter().map(|it| (it.clone(), Origin::Typed(it.clone()))))?;
    pipeline.resolve(&target.schema, &options.query.params)?;
    let reads_scores = pipeline.reads_scores();
    let ranks_by_key = !reads_scores && query.vectors.is_empty() && query.in_keys.is_empty();
    let can_batch = settings.streams && ranks_by_key && pipeline.is_row_by_row();
    if let Some(paging) = paging.take_if(|_| can_batch && settings.results_max > 1) {
        return Ok(in_batches(request, target, &options, query, pipeline, paging));
    } else if settings.batch.is_some() {
        return Err(Error::new("ERR A shard cannot continue this cursor; run the query again"));
    }
    let folds = settings.streams
        && query.knn().is_none()
        && (!reads_scores || options.is_scored_by_shards());
    let Share { fold, ranking, limit } = match pipeline.delegate(&target.schema, &distances) {
        Some(share) => share,
        None if folds => pipeline.split(),
        None => Share::default(),
    };
    let nearest = query.knn().map(|(_, name)| Ranking::Field { name, is_descending: false });
    let has_groups = fold.as_ref().is_some_and(|fold| fold.has_groups());
    let ranking = ranking.or(nearest).unwrap_or(Ranking::Score);
    let (task, merger) = options.select(
        query,
        Wanted {
            limit,
            reads_scores,
            loads_all_matches: options.query.dialect >= 3,
            fold: fold.map(Arc::new),
            ..Wanted::all(&pipeline.columns, ranking)
        },
    );
    Ok(request.read(target.key, vec![task], options.timeout_ms, move |mut answers, joining| {
        let answer = answers.pop();
        let rows = if has_groups { answer.unwrap_or_default() } else { merger.merge(answer)? };
        let rows = pipeline.run(rows, joining)?;
        Ok(match paging {
            Some(paging) => Joined::Cursor(Cursor { paging, rows, second: None, rest: None }),
            None => {
                let parts = [Part::Fields];
                Joined::Reply(reply::results(joining.protocol, rows.total, &rows.rows, &parts))
            }
        })
    }))
}

/// Asks each shard for its next rows by key. The first batch also counts all rows, and learns the
/// last key, so that a cursor ends however many documents are added.
fn in_batches(
    request: &Request<'_>,
    target: Target<'_>,
    options: &Options,
    query: Query,
    mut pipeline: Pipeline,
    paging: Paging,
) -> Action {
    let batch = request.settings.batch.clone();
    let page_rows = batch.as_ref().map_or(paging.count(), |batch| batch.page_rows);
    let most = request.settings.results_max;
    // One more, to know whether a page is the last.
    let limit = page_rows.saturating_add(1).min(most);
    let whole_rows = batch.is_none().then_some(WHOLE_ROWS_MAX.min(most));
    let fold = pipeline.split().fold.map(Arc::new);
    let (task, _) = options.select(
        query,
        Wanted {
            limit: Some(limit.max(whole_rows.unwrap_or_default())),
            lower_limit: whole_rows.and(Some(limit)),
            loads_all_matches: options.query.dialect >= 3,
            fold,
            batch: batch.clone(),
            ..Wanted::all(&pipeline.columns, Ranking::Any)
        },
    );
    let tasks = [task].into_iter().chain(batch.is_none().then_some(Task::LastKey)).collect();
    request.read(target.key, tasks, options.timeout_ms, move |answers, joining| {
        let mut answers = answers.into_iter();
        let Rows { total, mut rows } = answers.next().unwrap_or_default();
        let last_keys = answers.flat_map(|answer| answer.rows).map(|row| row.key);
        let last = last_keys.chain(batch.map(|it| it.last)).max_by(|a, b| compare_keys(a, b));
        let after = joining.complete_until.clone();
        let is_complete =
            |key: &[u8]| after.as_ref().is_none_or(|end| compare_keys(key, end).is_le());
        rows.retain(|row| !row.is_stop() && is_complete(&row.key));
        rows.sort_unstable_by(|left, right| compare_keys(&left.key, &right.key));
        let rest = after.zip(last).map(|(after, last)| Batch { after, last, page_rows });
        let rows = pipeline.run(Rows { total, rows }, joining)?;
        Ok(Joined::Cursor(Cursor { paging, rows, second: None, rest }))
    })
}
