//! The pipeline of FT.AGGREGATE and FT.HYBRID: its steps, and what they need from the shards.
//!
//! ```text
//!   each shard                                    the node that got the command
//!   load, APPLY | FILTER ─┬─ the first rows of a SORTBY, LIMIT ──> merge ──> the other steps
//!                         └─ the partial groups of a GROUPBY ────> merge ──> the other steps
//! ```
//!
//! The shards send plain rows instead if only the join knows which rows count or how they score,
//! as in a KNN query.
//!
//! Invariant: the result does not depend on the shards. Rows enter in an order that does not, and
//! the reducers do not depend on the order.

mod accumulator;
mod fold;
mod groups;
mod reducers;
mod steps;
mod sum;

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_types::Error;

use crate::command::Joining;
use crate::command::arguments::{Reader, over_limit};
use crate::command::columns::{COLUMNS_MAX, Columns, DIGITS, Origin};
use crate::expression::Expression;
use crate::rows::{Name, Ranking, Row, Rows, Value, compare_numbers, format_number};
use crate::schema::{Field, FieldKind, Schema, shown};
use fold::End;
pub(crate) use fold::{Fold, Folded, Folding, UNFOLDABLE};
use groups::Grouping;
use reducers::Reducer;
use steps::{Operation, SortKey, Window};

/// Steps and reducers together. It also bounds how deeply lists nest.
const STEPS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    /// What the rows have when they enter.
    pub(crate) columns: Columns,
    steps: Vec<Operation>,
    /// The texts of the APPLY and FILTER steps, until the parameters are known.
    texts: Vec<Vec<u8>>,
    size: usize,
    has_load: bool,
    /// The shards fill in the columns.
    is_split: bool,
    /// The columns that leave the pipeline as a document has them.
    stored: BTreeSet<Name>,
}

/// What the shards do of a pipeline.
#[derive(Debug, Default)]
pub(crate) struct Share {
    pub(crate) fold: Option<Fold>,
    /// `None` if the rows keep the order in which they enter.
    pub(crate) ranking: Option<Ranking>,
    /// The number of rows that the first window needs.
    pub(crate) limit: Option<usize>,
}

impl Pipeline {
    /// Reads the step of the last keyword. Returns false if the keyword is no step.
    pub(crate) fn read(&mut self, keyword: &str, args: &mut Reader<'_>) -> Result<bool, Error> {
        match keyword {
            "LOAD" => self.read_load(args)?,
            "APPLY" | "FILTER" => {
                let text = args.bytes()?;
                let (expression, name) = (Expression::default(), String::from_utf8_lossy(text));
                self.steps.push(match keyword {
                    "APPLY" => {
                        Operation::Apply(expression, args.alias()?.unwrap_or_else(|| name.into()))
                    }
                    _ => Operation::Filter(expression),
                });
                self.texts.push(text.to_vec());
            }
            "GROUPBY" => {
                let (keys, mut reducers) = (args.list(COLUMNS_MAX, Reader::property)?, Vec::new());
                while self.size <= STEPS_MAX && args.take("REDUCE") {
                    reducers.push(Reducer::read(args)?);
                    self.size += 1;
                }
                self.steps.push(Operation::Group(Arc::new(Grouping { keys, reducers })));
            }
            "SORTBY" => {
                let keys = SortKey::read_list(args)?;
                let most = args.take("MAX").then(|| args.size()).transpose()?;
                if self.window().is_some_and(|window| !window.keys.is_empty()) {
                    self.steps.push(Operation::Window(Window::default()));
                }
                self.edit_window(|window| {
                    window.keys = keys;
                    window.count = most.filter(|most| *most > 0).unwrap_or(window.count);
                });
            }
            "LIMIT" => {
                let (offset, count) = read_limit(args)?;
                self.edit_window(|window| (window.offset, window.count) = (offset, count));
            }
            _ => return Ok(false),
        }
        self.size += 1;
        if self.size > STEPS_MAX {
            return Err(over_limit(format!("A pipeline may have {STEPS_MAX} steps and reducers")));
        }
        Ok(true)
    }

    pub(crate) fn has_load(&self) -> bool {
        self.has_load
    }

    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Whether no step needs more than one row at a time.
    pub(crate) fn is_row_by_row(&self) -> bool {
        self.steps.iter().all(Operation::is_row_by_row)
    }

    /// Ends the pipeline with the default window, unless it has one there.
    pub(crate) fn ensure_window(&mut self) {
        self.edit_window(|_| ());
    }

    /// Parses the expressions, and adds the columns that the steps read without a LOAD.
    pub(crate) fn resolve(
        &mut self,
        schema: &Schema,
        params: &[(Vec<u8>, Vec<u8>)],
    ) -> Result<(), Error> {
        let mut texts = std::mem::take(&mut self.texts).into_iter();
        let (mut computed, mut is_grouped) = (Vec::new(), false);
        for step in &mut self.steps {
            if let Operation::Apply(expression, _) | Operation::Filter(expression) = step {
                *expression = Expression::parse_with(&texts.next().unwrap_or_default(), params)?;
            }
            for name in step.inputs().into_iter().filter(|name| !computed.contains(name)) {
                self.columns.inputs.insert(name.clone());
                let is_loaded = self.columns.origin(&name).is_some();
                match implicit_origin(schema, &name, self.columns.has_all) {
                    Some(origin) if !is_grouped => self.columns.add(name, origin)?,
                    _ if !is_grouped && is_loaded => {}
                    _ => return Err(no_property(&name)),
                }
            }
            match step {
                Operation::Apply(_, name) => computed.push(name.clone()),
                Operation::Group(grouping) | Operation::Merge(grouping) => {
                    let Grouping { keys, reducers } = &**grouping;
                    computed.clear();
                    for name in keys.iter().chain(reducers.iter().map(|it| &it.name)) {
                        if computed.contains(name) {
                            return Err(Error::text(format!(
                                "SEARCH_FIELD_DUP Property `{name}` specified more than once"
                            )));
                        }
                        computed.push(name.clone());
                    }
                    is_grouped = true;
                }
                Operation::Filter(_) | Operation::Window(_) => {}
            }
        }
        let is_kept = |name: &Name| {
            self.steps.iter().all(|step| match step {
                Operation::Apply(_, computed) => computed != name,
                Operation::Group(grouping) => grouping.keys.contains(name),
                _ => true,
            })
        };
        let loads = self.columns.loads().into_iter();
        let loads =
            loads.filter(|it| it.source.starts_with('$') || schema.field(&*it.source).is_some());
        self.stored = loads.map(|load| load.name).filter(is_kept).collect();
        Ok(())
    }

    /// Whether the result depends on the documents' scores.
    pub(crate) fn reads_scores(&self) -> bool {
        let takes_best = |step: &Operation| match step {
            Operation::Group(grouping) => grouping.reducers.iter().any(Reducer::takes_first_row),
            _ => false,
        };
        self.columns.has(&Origin::Score) || self.steps.iter().any(takes_best)
    }

    /// Leaves the first window's sort to the shards, if their indexes rank the same rows first.
    /// They then load only those.
    pub(crate) fn delegate(&mut self, schema: &Schema, distances: &[Name]) -> Option<Share> {
        let mut computed = Vec::new();
        let window = self.steps.iter_mut().find_map(|step| match step {
            Operation::Apply(_, name) => {
                computed.push(name.clone());
                None
            }
            Operation::Window(window) => Some(Some(window)),
            Operation::Filter(_) | Operation::Group(_) | Operation::Merge(_) => Some(None),
        })??;
        let ranking = match window.keys.as_slice() {
            [] => None,
            [SortKey { name, is_descending }] if !computed.contains(name) => {
                let is_number = |name: &Name| {
                    let kind = schema.field(&**name).map(|field| &field.kind);
                    distances.contains(name) || !schema.is_json && kind == Some(&FieldKind::Numeric)
                };
                let field = |name: &Name| Ranking::Field {
                    name: name.clone(),
                    is_descending: *is_descending,
                };
                Some(match self.columns.origin(name)? {
                    Origin::Score if *is_descending => Ranking::Score,
                    Origin::Typed(source) if is_number(source) => field(source),
                    Origin::Normalized(source) if !schema.is_json => field(source),
                    _ => return None,
                })
            }
            _ => return None,
        };
        window.keys.clear();
        Some(Share { fold: None, ranking, limit: Some(window.end()) })
    }

    /// Leaves the steps up to the first window or GROUPBY to the shards, if they reduce the rows.
    pub(crate) fn split(&mut self) -> Share {
        let at = self.steps.iter().take_while(|step| step.is_row_by_row()).count();
        let has_filter = self.steps.iter().any(|step| matches!(step, Operation::Filter(_)));
        let mut share = Share::default();
        let end = match self.steps.get_mut(at) {
            Some(Operation::Window(window)) => {
                let descending = SortKey::descending(&window.keys);
                share.ranking = (!window.keys.is_empty()).then_some(Ranking::Tuple { descending });
                share.limit = Some(window.end());
                End::Rows(std::mem::take(&mut window.keys))
            }
            Some(step) => {
                let Operation::Group(grouping) = step else { return share };
                let grouping = Arc::clone(grouping);
                *step = Operation::Merge(Arc::clone(&grouping));
                End::Groups(grouping)
            }
            None if has_filter => End::Rows(Vec::new()),
            None => return share,
        };
        self.is_split = true;
        let (columns, steps) = (self.columns.clone(), self.steps.drain(..at).collect());
        Share { fold: Some(Fold { columns, steps, end }), ..share }
    }

    /// The total is the number of rows before the last window.
    pub(crate) fn run(&self, mut rows: Rows, joining: &Joining<'_>) -> Result<Rows, Error> {
        if !self.is_split {
            self.columns.fill(&mut rows.rows, joining)?;
        }
        for step in &self.steps {
            step.run(&mut rows, joining)?;
            joining.spend(0)?;
        }
        rows.rows.iter_mut().for_each(|row| self.keep_digits(row));
        joining.spend_on_names(&rows.rows)?;
        Ok(rows)
    }

    /// A reply rounds numbers to 12 digits, which is meant only for computed ones.
    fn keep_digits(&self, row: &mut Row) {
        let texts: Vec<_> = row.fields.extract_if(.., |it| it.0.starts_with(DIGITS)).collect();
        for (name, value) in row.fields.iter_mut().filter(|it| self.stored.contains(&it.0)) {
            let Value::Number(number) = *value else { continue };
            if let Some((_, text)) = texts.iter().find(|it| it.0.strip_prefix(DIGITS) == Some(name))
            {
                *value = text.clone();
            } else if format_number(number)
                .parse()
                .is_ok_and(|it| compare_numbers(it, number).is_ne())
            {
                *value = Value::text(format!("{number:?}"));
            }
        }
    }

    fn read_load(&mut self, args: &mut Reader<'_>) -> Result<(), Error> {
        if self.steps.iter().any(|step| matches!(step, Operation::Group(..))) {
            return Err(args.invalid("LOAD cannot be applied after projectors or reducers"));
        }
        self.has_load = true;
        if args.take("*") {
            self.columns.has_all = true;
            return Ok(());
        }
        for (source, alias) in args.list(COLUMNS_MAX, |it| Ok((it.property()?, it.alias()?)))? {
            let origin = special_origin(&source).unwrap_or_else(|| Origin::Typed(source.clone()));
            self.columns.add(alias.unwrap_or(source), origin)?;
        }
        Ok(())
    }

    /// The last window since the last GROUPBY. As in Redis, a SORTBY and a LIMIT form one step
    /// where the first of them is, in whichever order they come.
    fn window(&mut self) -> Option<&mut Window> {
        let steps =
            self.steps.iter_mut().rev().take_while(|it| !matches!(it, Operation::Group(..)));
        steps
            .into_iter()
            .find_map(|it| if let Operation::Window(it) = it { Some(it) } else { None })
    }

    fn edit_window(&mut self, edit: impl FnOnce(&mut Window)) {
        if self.window().is_none() {
            self.steps.push(Operation::Window(Window::default()));
        }
        self.window().map(edit);
    }
}

/// The offset and the count of a LIMIT.
pub(crate) fn read_limit(args: &mut Reader<'_>) -> Result<(usize, usize), Error> {
    match (args.size()?, args.size()?) {
        (1.., 0) => Err(args.invalid("The `offset` of the LIMIT must be 0 when `num` is 0")),
        limit => Ok(limit),
    }
}

pub(crate) fn no_property(name: &str) -> Error {
    let name = shown(name.as_bytes());
    Error::text(format!("SEARCH_PROP_NOT_FOUND Property `{name}` not loaded nor in schema"))
}

fn special_origin(name: &str) -> Option<Origin> {
    match name {
        "__key" => Some(Origin::Key),
        "__score" => Some(Origin::Score),
        _ => None,
    }
}

/// Where a property comes from that no LOAD names.
fn implicit_origin(schema: &Schema, name: &Name, loads_all: bool) -> Option<Origin> {
    let field = schema.field(&**name);
    special_origin(name).or_else(|| match field {
        Some(field) if is_normalized(field) && !loads_all => Some(Origin::Normalized(name.clone())),
        _ => (field.is_some() || loads_all).then(|| Origin::Typed(name.clone())),
    })
}

/// Whether Redis would give the field's sort key in place of its value.
fn is_normalized(field: &Field) -> bool {
    let is_folded = matches!(
        field.kind,
        FieldKind::Text { .. } | FieldKind::Tag { is_case_sensitive: false, .. }
    );
    is_folded && field.is_sortable && !field.is_unnormalized
}
