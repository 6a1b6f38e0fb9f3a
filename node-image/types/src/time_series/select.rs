//! The commands that read all series with some labels, and combine them with `GROUPBY`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::iter::from_fn;

use holdfast_wire::resp::ReplyBuf;

use super::aggregate::{Accumulator, Aggregator, Bucket};
use super::chunk::Sample;
use super::filter::matching;
use super::options::Options;
use super::query::Query;
use super::read::latest;
use super::replies;
use super::rows::{EMPTY_VALUES_MAX, Row, Rows, rows};
use super::series::{Label, Series, term};
use crate::command::{Error, is_keyword};
use crate::keyspace::Keyspace;

/// As in Redis.
const SELECTED_LABELS_MAX: usize = 50;

/// What a series takes while its group is reduced, beside its chunks.
const MEMBER_BYTES: usize = 2048;

/// What ends the names after `SELECTED_LABELS`.
const KEYWORDS: [&str; 7] =
    ["AGGREGATION", "LIMIT", "GROUPBY", "REDUCE", "FILTER_BY_VALUE", "FILTER_BY_TS", "COUNT"];

/// The labels that a reply shows.
#[derive(Debug, Clone, Copy)]
enum Shown<'a> {
    All,
    Selected(&'a [&'a [u8]]),
}

impl<'a> Shown<'a> {
    fn parse(options: Options<'a>) -> Result<Self, Error> {
        let rest = match (options.has("WITHLABELS"), options.after("SELECTED_LABELS")) {
            (true, None) => return Ok(Self::All),
            (false, None) => return Ok(Self::Selected(&[])),
            (true, Some(_)) => {
                return Err(Error::new(
                    "ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together",
                ));
            }
            (false, Some(rest)) => rest,
        };
        let mut lists = rest.split(|arg| KEYWORDS.iter().any(|it| is_keyword(arg, it)));
        match lists.next().unwrap_or_default() {
            [] => Err(Error::new("ERR TSDB: SELECT_LABELS should have at least 1 parameter")),
            names if names.len() <= SELECTED_LABELS_MAX => Ok(Self::Selected(names)),
            _ => Err(Error::new("ERR TSDB: reached max size for SELECT_LABELS")),
        }
    }

    fn reply(self, reply: &mut ReplyBuf, labels: &[Label]) {
        let Self::Selected(names) = self else { return replies::labels(reply, labels) };
        replies::entries(reply, names.len());
        for name in names {
            match labels.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)) {
                Some((name, value)) => replies::label(reply, name, Some(value)),
                None => replies::label(reply, name, None),
            }
        }
    }
}

pub(super) fn query_index(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let found = matching(keys, args.get(1..).unwrap_or_default())?;
    reply.set(found.len());
    found.iter().for_each(|key| reply.bulk(key));
    Ok(())
}

/// TS.MGET.
pub(super) fn get(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (options, filters) = split(args, "FILTER").ok_or_else(|| Error::wrong_arity(args))?;
    let (shown, with_latest) = (Shown::parse(Options(options))?, Options(options).has("LATEST"));
    let found = matching(keys, filters)?;
    replies::entries(reply, found.len());
    for key in found {
        let latest = latest(keys, &key, with_latest);
        let series = Series::at(keys, &key)?;
        replies::entry(reply, &key, 2);
        shown.reply(reply, series.labels.pairs());
        replies::sample(reply, latest.or(series.samples.last()));
        if reply.is_over() {
            break;
        }
    }
    Ok(())
}

/// TS.MRANGE and TS.MREVRANGE.
pub(super) fn range(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let RangeRequest { query, shown, filters, grouping } = RangeRequest::parse(args)?;
    let found = matching(keys, filters)?;
    if let Some(grouping) = grouping {
        return grouping.reply(keys, reply, found, &query, shown);
    }
    let mut budget = EMPTY_VALUES_MAX;
    replies::entries(reply, found.len());
    for key in found {
        let latest = latest(keys, &key, query.with_latest);
        let series = Series::at(keys, &key)?;
        replies::entry(reply, &key, if reply.is_resp3() { 3 } else { 2 });
        shown.reply(reply, series.labels.pairs());
        list(reply, "aggregators", query.aggregators().iter().map(|it| it.name().as_bytes()));
        replies::rows(reply, rows(series, latest, &query, &mut budget)?, query.aggregators().len());
        if reply.is_over() {
            break;
        }
    }
    Ok(())
}

/// A series in the answer of one shard to `GROUPBY`: the value of its label, its key, and the times
/// and values of its rows.
pub type GroupMember<'a> = (&'a [u8], &'a [u8], Vec<(u64, f64)>);

/// Answers a TS.MRANGE or TS.MREVRANGE with `GROUPBY` from the series of all shards.
///
/// A shard for which [`Keyspace::is_partial`] holds does not reduce, because a sum of doubles
/// depends on the sequence of its terms. It replies `[RESP version, [value, key, rows], ...]`.
pub fn reduce_groups(
    args: &[&[u8]],
    members: Vec<GroupMember<'_>>,
    reply: &mut ReplyBuf,
) -> Result<(), Error> {
    let RangeRequest { query, shown, grouping, .. } = RangeRequest::parse(args)?;
    let grouping = grouping.ok_or_else(|| Error::wrong_arity(args))?;
    let mut groups = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (value, key, samples) in members {
        groups.entry(value).or_default().insert(key.to_vec(), samples);
    }
    replies::entries(reply, groups.len());
    for (value, members) in groups {
        let (sources, inputs): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let inputs = inputs.into_iter().map(|samples| -> Rows<'_> {
            Box::new(samples.into_iter().map(|(time, value)| Sample { time, value }.into()))
        });
        grouping.describe(reply, value, &sources, shown);
        let merged = grouping.merge(inputs.collect(), query.is_reverse);
        replies::rows(reply, merged.take(query.count), 1);
    }
    Ok(())
}

/// The arguments of TS.MRANGE and TS.MREVRANGE.
struct RangeRequest<'a> {
    query: Query,
    shown: Shown<'a>,
    filters: &'a [&'a [u8]],
    grouping: Option<Grouping<'a>>,
}

impl<'a> RangeRequest<'a> {
    fn parse(args: &'a [&'a [u8]]) -> Result<Self, Error> {
        let &[name, ref rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
        let parts = split(rest, "FILTER");
        let range = parts.map_or(rest, |(range, _)| range);
        let query = Query::parse(args, range, is_keyword(name, "TS.MREVRANGE"))?;
        let (_, filters) = parts.ok_or(Error::new("ERR TSDB: missing FILTER argument"))?;
        let shown = Shown::parse(Options(range))?;
        if Options(range).has("GROUPBY") {
            return Err(Error::new("ERR TSDB: GROUPBY should always come after filter"));
        }
        let grouping = split(filters, "GROUPBY");
        let filters = grouping.map_or(filters, |(filters, _)| filters);
        if filters.is_empty() {
            return Err(Error::new("ERR TSDB: missing labels for filter argument"));
        }
        let grouping = grouping.map(|(_, rest)| Grouping::parse(args, rest, &query)).transpose()?;
        Ok(Self { query, shown, filters, grouping })
    }
}

/// `GROUPBY label REDUCE reducer`.
#[derive(Debug)]
struct Grouping<'a> {
    label: &'a [u8],
    reducer: Aggregator,
}

impl<'a> Grouping<'a> {
    fn parse(args: &[&[u8]], rest: &[&'a [u8]], query: &Query) -> Result<Self, Error> {
        let (label, reducer) = match *rest {
            [label, keyword, reducer] if is_keyword(keyword, "REDUCE") => (label, reducer),
            _ => return Err(Error::wrong_arity(args)),
        };
        let reducer = Aggregator::parse(reducer)
            .filter(|it| !matches!(it, Aggregator::First | Aggregator::Last | Aggregator::Twa))
            .ok_or(Error::new("ERR TSDB: Invalid reducer type"))?;
        if query.aggregators().len() > 1 {
            return Err(Error::new(
                "ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified",
            ));
        }
        Ok(Self { label, reducer })
    }

    fn reply(
        &self,
        keys: &mut dyn Keyspace,
        reply: &mut ReplyBuf,
        found: Vec<Vec<u8>>,
        query: &Query,
        shown: Shown<'_>,
    ) -> Result<(), Error> {
        let mut groups = BTreeMap::<Vec<u8>, Vec<Vec<u8>>>::new();
        for key in found {
            if let Some(value) = Series::at(keys, &key)?.labels.values(self.label).next() {
                groups.entry(value.to_vec()).or_default().push(key);
            }
        }
        if keys.is_partial() {
            return list_members(keys, reply, &groups, query);
        }
        for sources in groups.values() {
            let mut bytes = 0;
            for key in sources {
                bytes +=
                    MEMBER_BYTES + Series::at(keys, key)?.samples.reader_bytes(query.is_reverse);
            }
            keys.afford(bytes, "reading all series of a group at once")?;
        }
        let mut budget = EMPTY_VALUES_MAX;
        replies::entries(reply, groups.len());
        for (value, sources) in groups {
            self.describe(reply, &value, &sources, shown);
            // The keyspace lends one value at a time, and clones share their chunks.
            let mut members = Vec::new();
            for key in &sources {
                members
                    .push((Series::at(keys, key)?.clone(), latest(keys, key, query.with_latest)));
            }
            let inputs = members.iter().map(|(it, latest)| rows(it, *latest, query, &mut budget));
            let merged = self.merge(inputs.collect::<Result<_, _>>()?, query.is_reverse);
            replies::rows(reply, merged.take(query.count), 1);
            if reply.is_over() {
                break;
            }
        }
        Ok(())
    }

    /// The entry of a group, up to its rows.
    fn describe(&self, reply: &mut ReplyBuf, value: &[u8], sources: &[Vec<u8>], shown: Shown<'_>) {
        let reducer = self.reducer.name().as_bytes();
        replies::entry(reply, &term(self.label, value), if reply.is_resp3() { 4 } else { 2 });
        let mut labels: Vec<Label> = vec![(self.label.into(), value.into())];
        if !(reply.is_resp3() && matches!(shown, Shown::All)) {
            labels.push((b"__reducer__"[..].into(), reducer.into()));
            labels.push((b"__source__"[..].into(), sources.join(&b',').into()));
        }
        shown.reply(reply, &labels);
        list(reply, "reducers", [reducer].into_iter());
        list(reply, "sources", sources.iter().map(Vec::as_slice));
    }

    /// Reduces the rows that have the same time.
    fn merge(&self, inputs: Vec<Rows<'_>>, is_reverse: bool) -> impl Iterator<Item = Row> {
        let rank = move |row: &Row| if is_reverse { !row.time } else { row.time };
        let mut inputs: Vec<_> = inputs.into_iter().map(Iterator::peekable).collect();
        let heads = inputs.iter_mut().enumerate();
        let mut heads: BinaryHeap<_> =
            heads.filter_map(|(index, it)| Some(Reverse((rank(it.peek()?), index)))).collect();
        let reducer = self.reducer;
        from_fn(move || {
            let Reverse((current, _)) = *heads.peek()?;
            let (mut time, mut accumulator, mut has_values) = (0, Accumulator::new(reducer), false);
            while let Some(&Reverse((_, index))) = heads.peek().filter(|head| head.0.0 == current) {
                let input = inputs.get_mut(index)?;
                let Row { time: own, values: [value, ..] } = input.next()?;
                heads.pop();
                heads.extend(input.peek().map(|row| Reverse((rank(row), index))));
                time = own;
                if reducer.accepts(value) {
                    accumulator.add(Sample { time, value }, Bucket::default());
                    has_values = true;
                }
            }
            let has_result = has_values || reducer.is_count();
            let value = if has_result { accumulator.value(None) } else { f64::NAN };
            Some(Sample { time, value }.into())
        })
    }
}

/// The answer of one shard, for [`reduce_groups`].
fn list_members(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    groups: &BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    query: &Query,
) -> Result<(), Error> {
    let mut budget = EMPTY_VALUES_MAX;
    reply.array(1 + groups.values().map(Vec::len).sum::<usize>());
    reply.integer(if reply.is_resp3() { 3 } else { 2 });
    for (value, sources) in groups {
        for key in sources {
            let latest = latest(keys, key, query.with_latest);
            reply.array(3);
            reply.bulk(value);
            reply.bulk(key);
            replies::rows(reply, rows(Series::at(keys, key)?, latest, query, &mut budget)?, 1);
            if reply.is_over() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// A named list, which only RESP3 has.
fn list<'a>(reply: &mut ReplyBuf, name: &str, items: impl ExactSizeIterator<Item = &'a [u8]>) {
    if reply.is_resp3() {
        reply.map(1);
        replies::entry(reply, name.as_bytes(), items.len());
        items.for_each(|item| reply.bulk(item));
    }
}

/// The arguments before and after a keyword.
fn split<'a, T: AsRef<[u8]>>(args: &'a [T], keyword: &str) -> Option<(&'a [T], &'a [T])> {
    let at = args.iter().position(|arg| is_keyword(arg.as_ref(), keyword))?;
    args.get(..at).zip(args.get(at + 1..))
}
