//! The commands that run one query: FT.SEARCH, EXPLAIN, PROFILE, MGET and TAGVALS.

use std::collections::BTreeSet;

use holdfast_types::Error;

use super::arguments::{Reader, over_limit};
use super::columns::{COLUMNS_MAX, Columns, Origin, PAYLOAD};
use super::options::{Options, PAYLOAD_SOURCE, Wanted};
use super::reply::{self, Item, Part};
use super::{Action, Joined, Request, Target, aggregate, hybrid};
use crate::aggregate::{no_property, read_limit};
use crate::query::Query;
use crate::rows::{Name, Ranking, Value};
use crate::schema::{FieldKind, Schema, shown};
use crate::task::{Highlight, Markup, Summary, Task};

/// Of a tag of HIGHLIGHT and the separator of SUMMARIZE, which are repeated for each match.
const MARK_BYTES_MAX: usize = 1024;
const FRAGMENTS_MAX: usize = 65_535;

pub(super) type Planner = fn(&mut Request<'_>, Target<'_>) -> Result<Action, Error>;

/// The arguments of FT.SEARCH.
struct Search {
    query: Query,
    options: Options,
    parts: BTreeSet<Part>,
    /// The sources and names in RETURN.
    returned: Option<Vec<(Name, Option<Name>)>>,
    ranking: Ranking,
    limit: (usize, usize),
    markup: Markup,
    is_local: bool,
}

impl Search {
    fn read(request: &mut Request<'_>, target: &Target<'_>) -> Result<Self, Error> {
        let mut options = Options::new(request, target);
        let args = &mut request.args;
        let text = args.bytes()?;
        let mut parts = BTreeSet::from([Part::Key, Part::Fields]);
        let (mut returned, mut ranking, mut limit) = (None, Ranking::Score, (0, 10));
        let (mut markup, mut is_local) = (Markup::default(), false);
        while let Some(keyword) = args.keyword() {
            match keyword.as_str() {
                "NOCONTENT" => _ = parts.remove(&Part::Fields),
                "WITHSCORES" => _ = parts.insert(Part::Score),
                "WITHPAYLOADS" => _ = parts.insert(Part::Payload),
                "WITHSORTKEYS" => _ = parts.insert(Part::SortKey),
                "RETURN" => {
                    returned = Some(args.list(COLUMNS_MAX, |it| Ok((it.name()?, it.alias()?)))?);
                }
                "SORTBY" if ranking != Ranking::Score => {
                    return Err(args.invalid("Multiple SORTBY steps are not allowed"));
                }
                "SORTBY" => {
                    ranking = Ranking::Field {
                        name: args.property()?,
                        is_descending: args.is_descending(),
                    };
                }
                "LOCALONLY" => is_local = true,
                "LIMIT" => limit = read_limit(args)?,
                "FILTER" => options.query.numeric_filters.push(read_array(args)?),
                "GEOFILTER" => options.query.geo_filters.push(read_array(args)?),
                "HIGHLIGHT" => markup.highlight = Some(read_highlight(args, &target.schema)?),
                "SUMMARIZE" => markup.summary = Some(read_summary(args, &target.schema)?),
                other => options.read(other, args)?,
            }
        }
        if returned.as_ref().is_some_and(Vec::is_empty) {
            parts.remove(&Part::Fields);
        }
        let query = Query::parse(text, &target.schema, &options.query)?;
        if let Some((_, name)) =
            query.knn().filter(|_| options.query.is_valkey && ranking == Ranking::Score)
        {
            ranking = Ranking::Field { name, is_descending: false };
        }
        Ok(Self { query, options, parts, returned, ranking, limit, markup, is_local })
    }

    fn columns(&self, schema: &Schema) -> Result<Columns, Error> {
        let (mut columns, distances) = (Columns::default(), self.query.distance_names());
        let sorted =
            if let Ranking::Field { name, .. } = &self.ranking { Some(name) } else { None };
        if let Some(name) =
            sorted.filter(|it| schema.field(&***it).is_none() && !distances.contains(it))
        {
            return Err(no_property(name));
        }
        if self.parts.contains(&Part::Payload) {
            columns.add(PAYLOAD.into(), Origin::Stored(PAYLOAD_SOURCE.into()))?;
        }
        if !self.parts.contains(&Part::Fields) {
            return Ok(columns);
        }
        columns.has_all = self.returned.is_none();
        if columns.has_all && schema.is_json && self.markup != Markup::default() {
            return Err(Error::new(
                "SEARCH_PARSE_ARGS HIGHLIGHT and SUMMARIZE on a JSON index need RETURN with the \
                 names of text fields",
            ));
        }
        let implied = distances.iter().chain(sorted).map(|name| (name.clone(), None));
        for (source, alias) in self.returned.clone().unwrap_or_else(|| implied.collect()) {
            let origin = match &*source {
                "__key" => Origin::Key,
                _ if distances.contains(&source) => Origin::Typed(source.clone()),
                _ => Origin::Stored(source.clone()),
            };
            columns.add(alias.unwrap_or(source), origin)?;
        }
        Ok(columns)
    }
}

pub(super) fn search(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let search = Search::read(request, &target)?;
    let columns = search.columns(&target.schema)?;
    let Search { query, options, parts, ranking, limit: (offset, count), markup, .. } = search;
    let (end, most) = (offset.saturating_add(count), request.settings.results_max);
    if end > most {
        return Err(over_limit(format!("LIMIT exceeds maximum of {most}, with its offset")));
    }
    let wanted = Wanted {
        reads_scores: count > 0 && (ranking == Ranking::Score || parts.contains(&Part::Score)),
        limit: Some(end),
        skipped: offset,
        loads_all_matches: options.query.dialect >= 3,
        markup,
        ..Wanted::all(&columns, ranking)
    };
    let (task, merger) = options.select(query, wanted);
    let mut action =
        request.read(target.key, vec![task], options.timeout_ms, move |mut answers, joining| {
            let mut found = merger.merge(answers.pop())?;
            let rows = found.rows.get_mut(offset..).unwrap_or_default();
            columns.fill(rows, joining)?;
            joining.spend_on_names(rows)?;
            let parts = Vec::from_iter(parts);
            Ok(Joined::Reply(reply::results(joining.protocol, found.total, rows, &parts)))
        });
    if let Action::Read(read) = &mut action {
        read.is_local = search.is_local;
    }
    Ok(action)
}

pub(super) fn profile(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let plan: Planner = match request.args.keyword().as_deref() {
        Some("SEARCH") => search,
        Some("AGGREGATE") => aggregate::plan,
        Some("HYBRID") => hybrid::plan,
        _ => return Err(request.args.unknown()),
    };
    request.args.take("LIMITED");
    request.args.expect("QUERY")?;
    let mut action = plan(request, target)?;
    if let Action::Read(read) = &mut action {
        read.is_profiled = true;
    }
    Ok(action)
}

pub(super) fn explain(request: &mut Request<'_>, has_lines: bool) -> Result<Action, Error> {
    let target = request.target()?;
    let text = Search::read(request, &target)?.query.explain(&target.schema);
    let lines = || Item::List(text.split('\n').map(Item::bulk).collect());
    Ok(request.reply(&if has_lines { lines() } else { Item::bulk(&text) }))
}

/// FT.MGET, and FT.GET, whose reply is not a list.
pub(super) fn get(request: &mut Request<'_>, is_list: bool) -> Result<Action, Error> {
    let target = request.target()?;
    let keys: Vec<_> = request.args.take_rest().iter().map(|key| key.to_vec()).collect();
    let (mut options, mut columns) = (Options::new(request, &target), Columns::default());
    options.query.in_keys.clone_from(&keys);
    columns.has_all = true;
    let query = Query::parse(b"*", &target.schema, &options.query)?;
    let (task, merger) = options.select(query, Wanted::all(&columns, Ranking::Any));
    Ok(request.read(target.key, vec![task], None, move |mut answers, joining| {
        let rows = merger.merge(answers.pop())?.rows;
        let documents = keys.iter().map(|key| {
            let at = rows.binary_search_by(|row| crate::rows::compare_keys(&row.key, key));
            let fields = at.ok().and_then(|at| rows.get(at)).map(|row| {
                let pairs = row.fields.iter().map(|(name, it)| [Value::text(&**name), it.clone()]);
                Value::List(pairs.flatten().collect())
            });
            let fields = fields.unwrap_or_default();
            joining.spend(fields.bytes()).map(|()| fields)
        });
        let mut documents = documents.collect::<Result<Vec<_>, _>>()?;
        let value =
            if is_list { Value::List(documents) } else { documents.pop().unwrap_or_default() };
        Ok(joining.reply(&Item::Value(value)))
    }))
}

pub(super) fn tag_values(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let name = request.args.bytes()?;
    let invalid = |why| Error::text(format!("SEARCH_ATTR_BAD {why}: `{}`", shown(name)));
    let position = target.schema.position(name).ok_or_else(|| invalid("No such field"))?;
    if !target.schema.field(name).is_some_and(|it| matches!(it.kind, FieldKind::Tag { .. })) {
        return Err(invalid("Not a tag field"));
    }
    Ok(request.read(target.key, vec![Task::TagValues(position)], None, |answers, joining| {
        let rows = answers.into_iter().flat_map(|answer| answer.rows);
        let tags: BTreeSet<_> = rows.map(|row| row.key).collect();
        Ok(joining.reply(&Item::Set(tags.into_iter().map(|tag| Item::Bulk(tag.into())).collect())))
    }))
}

fn read_array<const N: usize>(args: &mut Reader<'_>) -> Result<[Vec<u8>; N], Error> {
    let mut values = [const { Vec::new() }; N];
    for value in &mut values {
        *value = args.bytes()?.to_vec();
    }
    Ok(values)
}

fn read_marked_fields(args: &mut Reader<'_>, schema: &Schema) -> Result<Vec<Name>, Error> {
    let fields = args.take("FIELDS").then(|| args.list(COLUMNS_MAX, Reader::property));
    let fields = fields.transpose()?.unwrap_or_default();
    match fields.iter().find(|name| schema.field(&***name).is_none()) {
        Some(name) => Err(no_property(name)),
        None => Ok(fields),
    }
}

fn read_mark(args: &mut Reader<'_>) -> Result<Vec<u8>, Error> {
    let mark = Some(args.bytes()?).filter(|mark| mark.len() <= MARK_BYTES_MAX);
    mark.map(Vec::from).ok_or_else(|| args.invalid("Expected at most 1 KiB"))
}

fn read_highlight(args: &mut Reader<'_>, schema: &Schema) -> Result<Highlight, Error> {
    let fields = read_marked_fields(args, schema)?;
    if args.take("TAGS") {
        return Ok(Highlight { fields, open: read_mark(args)?, close: read_mark(args)? });
    }
    Ok(Highlight { fields, open: b"<b>".to_vec(), close: b"</b>".to_vec() })
}

fn read_summary(args: &mut Reader<'_>, schema: &Schema) -> Result<Summary, Error> {
    let fields = read_marked_fields(args, schema)?;
    let mut summary = Summary { fields, fragments: 3, length: 20, separator: b"... ".to_vec() };
    let count = |args: &mut Reader<'_>| args.parse("0 to 65535", |it| *it <= FRAGMENTS_MAX);
    loop {
        if args.take("FRAGS") {
            summary.fragments = count(args)?;
        } else if args.take("LEN") {
            summary.length = count(args)?;
        } else if args.take("SEPARATOR") {
            summary.separator = read_mark(args)?;
        } else {
            return Ok(summary);
        }
    }
}
