//! What a coordinator and a shard send each other.

use holdfast_types::Error;
use holdfast_wire::resp::Protocol;
use holdfast_wire::slot::SlotSet;

use crate::catalog::Catalog;
use crate::codec::{MALFORMED, Reader, Writer};
use crate::command::{Command, Settings};
use crate::corpus::Corpus;
use crate::rows::{Name, Row, Rows, Value, name_bytes};
use crate::task::Batch;

/// The first number of a message.
const VERSION: u64 = 1;

/// How deeply a value may nest.
const DEPTH_MAX: usize = 16;

/// A question to one node.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// Of the coordinator's catalog.
    pub(super) digest: u64,
    /// What the node lacks of that catalog.
    pub(super) news: Catalog,
    /// The news are the change that the coordinator has just made.
    pub(super) is_own_change: bool,
    pub(super) slots: SlotSet,
    /// The time after which the coordinator no longer waits.
    pub(super) wait_ms: u64,
    pub(super) ask: Ask,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Ask {
    /// Only compare the catalogs.
    Agree,
    /// The same before a change. A node that could not write it refuses.
    Prepare,
    /// Merge this change, if the catalogs are equal without it.
    Propose(Catalog),
    /// Run the tasks of a command, unless their rows take more memory.
    Read { command: Command, bytes_max: usize },
    /// Like `Read`, but count what its scores depend on.
    Count { command: Command, bytes_max: usize },
    /// Run the tasks of a command without [`Settings::streams`], or delete its documents.
    Run { command: Command, writes: bool },
    /// Run a command for a cursor that the node holds.
    Cursor { command: Command, id: u64, count: Option<usize>, deletes: bool },
    /// The last page of that cursor is on its way to its client.
    Delivered { id: u64 },
    /// Queue a command for so many [permits](super::permits), in place of those that it has.
    Permits { command: u64, count: usize },
}

impl Command {
    fn write(&self, out: &mut Writer) {
        let Settings { default_dialect, results_max, timeout_ms, protocol, .. } = self.settings;
        let (db, is_resp3) = (self.db as u64, protocol == Protocol::Resp3);
        for number in [db, default_dialect.into(), results_max as u64, timeout_ms, is_resp3.into()]
        {
            out.number(number);
        }
        out.list(self.args.iter(), |out, arg| out.bytes(arg));
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self {
            db: input.size()?,
            settings: Settings {
                default_dialect: input.number()? as u32,
                results_max: input.size()?,
                timeout_ms: input.number()?,
                protocol: if input.number()? == 0 { Protocol::Resp2 } else { Protocol::Resp3 },
                ..Settings::default()
            },
            args: input.list(|input| input.bytes().map(Vec::from))?,
        })
    }
}

/// A node's answer.
#[derive(Debug, Clone, PartialEq)]
pub struct Response(pub(super) Answer);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Answer {
    Part(Part),
    /// Its catalog is this other one, and it has done nothing.
    Differs(Catalog),
    /// The reply for the client.
    Reply(Vec<u8>),
    /// It cannot answer now, for this reason.
    Unavailable(String),
    /// The command fails with this error.
    Failed(Error),
    /// The command has its permits once others have returned so many.
    Missing(u64),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Part {
    pub(super) slots: SlotSet,
    /// One for each task.
    pub(super) rows: Vec<Rows>,
    /// The progress of the index's backfill, if it has one.
    pub(super) backfill_percent: Option<u8>,
}

impl Request {
    /// One that depends on neither the node's slots nor its catalog.
    pub(super) fn for_node(ask: Ask, wait_ms: u64) -> Self {
        let (news, slots) = Default::default();
        Self { digest: 0, news, is_own_change: false, slots, wait_ms, ask }
    }

    /// Whether it may change the node's data.
    pub fn is_write(&self) -> bool {
        !self.news.is_empty() || self.is_change()
    }

    /// Whether it is part of a client's change, and not only brings definitions that others have.
    pub fn is_change(&self) -> bool {
        matches!(self.ask, Ask::Prepare | Ask::Propose(_) | Ask::Run { writes: true, .. })
    }

    /// Whether it is for the node itself, whatever its role and its slots.
    pub fn is_for_cursor(&self) -> bool {
        matches!(self.ask, Ask::Cursor { .. } | Ask::Delivered { .. })
    }

    /// Whether a shard builds rows for it.
    pub fn is_read(&self) -> bool {
        matches!(self.ask, Ask::Read { .. } | Ask::Count { .. } | Ask::Run { writes: false, .. })
    }

    /// Whether a job for the other request would answer this one too.
    pub fn repeats(&self, other: &Self) -> bool {
        (self.digest, &self.news, &self.slots, &self.ask)
            == (other.digest, &other.news, &other.slots, &other.ask)
    }

    /// How long its sender waits.
    pub fn wait_ms(&self) -> u64 {
        self.wait_ms
    }

    /// Its form on a connection.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        for number in [VERSION, self.digest, self.is_own_change.into(), self.wait_ms] {
            out.number(number);
        }
        out.bytes(&self.news.encode());
        write_slots(&mut out, &self.slots);
        match &self.ask {
            Ask::Agree => out.number(0),
            Ask::Prepare => out.number(6),
            Ask::Propose(change) => {
                out.number(1);
                out.bytes(&change.encode());
            }
            Ask::Run { command, writes } => {
                out.number(2 + u64::from(*writes));
                command.write(&mut out);
            }
            Ask::Read { command, bytes_max } | Ask::Count { command, bytes_max } => {
                out.number(7 + u64::from(matches!(self.ask, Ask::Count { .. })));
                command.write(&mut out);
                out.list(command.settings.batch.iter(), |out, batch| {
                    out.bytes(&batch.after);
                    out.bytes(&batch.last);
                    out.number(batch.page_rows as u64);
                });
                out.number(*bytes_max as u64);
            }
            Ask::Cursor { command, id, count, deletes } => {
                out.number(4 + u64::from(*deletes));
                command.write(&mut out);
                out.number(*id);
                out.number(count.unwrap_or(0) as u64);
            }
            Ask::Delivered { id } => [10, *id].into_iter().for_each(|number| out.number(number)),
            Ask::Permits { command, count } => {
                [9, *command, *count as u64].into_iter().for_each(|number| out.number(number));
            }
        }
        if let Ask::Read { command, .. } | Ask::Run { command, .. } = &self.ask {
            command.settings.corpus.iter().for_each(|corpus| corpus.write(&mut out));
        }
        out.0
    }

    /// Reads [`Request::encode`]'s bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut input = open(bytes)?;
        let mut request = Self {
            digest: input.number()?,
            is_own_change: input.number()? != 0,
            wait_ms: input.number()?,
            news: Catalog::decode(input.bytes()?)?,
            slots: read_slots(&mut input)?,
            ask: match input.number()? {
                0 => Ask::Agree,
                6 => Ask::Prepare,
                1 => Ask::Propose(Catalog::decode(input.bytes()?)?),
                kind @ (2 | 3) => {
                    Ask::Run { command: Command::read(&mut input)?, writes: kind == 3 }
                }
                kind @ (7 | 8) => {
                    let mut command = Command::read(&mut input)?;
                    command.settings.streams = true;
                    command.settings.batch = input.list(read_batch)?.pop();
                    let bytes_max = input.size()?;
                    if kind == 7 {
                        Ask::Read { command, bytes_max }
                    } else {
                        Ask::Count { command, bytes_max }
                    }
                }
                kind @ (4 | 5) => Ask::Cursor {
                    command: Command::read(&mut input)?,
                    id: input.number()?,
                    count: Some(input.size()?).filter(|count| *count > 0),
                    deletes: kind == 5,
                },
                9 => Ask::Permits { command: input.number()?, count: input.size()? },
                10 => Ask::Delivered { id: input.number()? },
                _ => return Err(MALFORMED),
            },
        };
        if let Ask::Read { command, .. } | Ask::Run { command, .. } = &mut request.ask
            && !input.0.is_empty()
        {
            command.settings.corpus = Some(Corpus::read(&mut input)?.into());
        }
        input.end().map(|()| request)
    }
}

impl Response {
    /// The node cannot answer now, or cannot be reached. The coordinator tries again.
    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self(Answer::Unavailable(reason.into()))
    }

    /// The command fails with this error.
    pub fn failed(error: Error) -> Self {
        Self(Answer::Failed(error))
    }

    /// Whether the coordinator will ask again, once it has its turn at more memory.
    pub fn needs_room(&self) -> bool {
        self.0 == Answer::Failed(crate::run::NEEDS_ROOM)
    }

    /// Whether it answers for some slots.
    pub fn is_part(&self) -> bool {
        matches!(self.0, Answer::Part(_))
    }

    /// Whether it says nothing about keys or definitions.
    pub fn is_advisory(&self) -> bool {
        matches!(self.0, Answer::Missing(_))
    }

    /// The number of its rows, by which the work to encode, join or drop it grows.
    pub fn row_count(&self) -> usize {
        match &self.0 {
            Answer::Part(part) => part.rows.iter().map(|rows| rows.rows.len()).sum(),
            _ => 0,
        }
    }

    /// Roughly the memory of its rows.
    pub fn heap_bytes(&self) -> usize {
        if let Answer::Part(part) = &self.0 { part.heap_bytes() } else { 0 }
    }

    /// What its encoding takes beyond [`Response::heap_bytes`], for the names that rows share.
    pub fn name_bytes(&self) -> usize {
        let Answer::Part(part) = &self.0 else { return 0 };
        part.rows.iter().map(|rows| name_bytes(&rows.rows)).sum()
    }

    /// Its form on a connection.
    pub fn encode(&self) -> Vec<u8> {
        // A buffer that doubles would leave a block of each size resident.
        let mut out = Writer(Vec::with_capacity(self.heap_bytes() + self.name_bytes()));
        out.number(VERSION);
        let mut tagged = |tag, bytes: &[u8]| {
            out.number(tag);
            out.bytes(bytes);
        };
        match &self.0 {
            Answer::Differs(catalog) => tagged(1, &catalog.encode()),
            Answer::Reply(reply) => tagged(2, reply),
            Answer::Unavailable(reason) => tagged(3, reason.as_bytes()),
            Answer::Failed(error) => tagged(4, error.0.as_bytes()),
            Answer::Missing(count) => [5, *count].into_iter().for_each(|it| out.number(it)),
            Answer::Part(part) => {
                out.number(0);
                write_slots(&mut out, &part.slots);
                out.number(part.backfill_percent.unwrap_or(100).into());
                out.list(part.rows.iter(), |out, rows| {
                    out.number(rows.total);
                    out.list(rows.rows.iter(), write_row);
                });
            }
        }
        out.0
    }

    /// Reads [`Response::encode`]'s bytes, and reports the memory of each row, which can be many
    /// times its encoding.
    pub fn decode(
        bytes: &[u8],
        on_row: &mut dyn FnMut(usize) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let (mut input, mut names) = (open(bytes)?, Vec::new());
        let mut row = |input: &mut Reader<'_>| {
            read_row(input, &mut names).and_then(|row| on_row(row_bytes(&row)).map(|()| row))
        };
        let answer = match input.number()? {
            0 => Answer::Part(Part {
                slots: read_slots(&mut input)?,
                backfill_percent: u8::try_from(input.number()?).ok().filter(|it| *it < 100),
                rows: input
                    .list(|it| Ok(Rows { total: it.number()?, rows: it.list(&mut row)? }))?,
            }),
            1 => Answer::Differs(Catalog::decode(input.bytes()?)?),
            2 => Answer::Reply(input.bytes()?.to_vec()),
            3 => Answer::Unavailable(input.text()?.to_owned()),
            4 => Answer::Failed(Error::text(input.text()?)),
            5 => Answer::Missing(input.number()?),
            _ => return Err(MALFORMED),
        };
        input.end().map(|()| Self(answer))
    }
}

impl Part {
    /// Roughly the memory of its rows.
    pub(super) fn heap_bytes(&self) -> usize {
        self.rows.iter().flat_map(|rows| &rows.rows).map(row_bytes).sum()
    }
}

fn row_bytes(row: &Row) -> usize {
    size_of::<Row>() + row.key.len() + row.sort_key.bytes() + row.field_bytes()
}

fn open(bytes: &[u8]) -> Result<Reader<'_>, Error> {
    let mut input = Reader(bytes);
    if input.number()? != VERSION {
        return Err(Error::new("ERR Another node runs an incompatible release of search"));
    }
    Ok(input)
}

fn read_batch(input: &mut Reader<'_>) -> Result<Batch, Error> {
    let (after, last) = (input.bytes()?.into(), input.bytes()?.into());
    Ok(Batch { after, last, page_rows: input.size()? })
}

fn write_slots(out: &mut Writer, slots: &SlotSet) {
    out.list(slots.ranges().into_iter(), |out, (first, last)| {
        out.number(first.into());
        out.number(last.into());
    });
}

fn read_slots(input: &mut Reader<'_>) -> Result<SlotSet, Error> {
    // Ascending, so that a short message cannot ask for much work.
    let mut next = 0;
    let ranges = input.list(|input| match (input.number()?, input.number()?) {
        (first, last)
            if next <= first && first <= last && last < holdfast_wire::slot::SLOTS.into() =>
        {
            next = last + 1;
            Ok((first as u16, last as u16))
        }
        _ => Err(MALFORMED),
    })?;
    Ok(SlotSet::from_ranges(&ranges))
}

fn write_row(out: &mut Writer, row: &Row) {
    out.bytes(&row.key);
    out.float(row.score);
    write_value(out, &row.distance.map_or(Value::Null, Value::Number));
    write_value(out, &row.sort_key);
    write_fields(out, &row.fields);
}

fn write_fields(out: &mut Writer, fields: &[(Name, Value)]) {
    out.list(fields.iter(), |out, (name, value)| {
        out.bytes(name.as_bytes());
        write_value(out, value);
    });
}

fn write_value(out: &mut Writer, value: &Value) {
    match value {
        Value::Null => out.number(0),
        Value::Number(number) => {
            out.number(1);
            out.float(*number);
        }
        Value::Text(text) => {
            out.number(2);
            out.bytes(text);
        }
        Value::List(values) => {
            out.number(3);
            out.list(values.iter(), write_value);
        }
        Value::Map(fields) => {
            out.number(4);
            write_fields(out, fields);
        }
    }
}

/// `names` are those of the previous row, which this one mostly shares.
fn read_row(input: &mut Reader<'_>, names: &mut Vec<Name>) -> Result<Row, Error> {
    let (key, score) = (input.bytes()?.into(), input.float()?);
    let distance = match read_value(input, 0)? {
        Value::Number(distance) => Some(distance),
        _ => None,
    };
    let (sort_key, mut former) = (read_value(input, 0)?, names.iter());
    let mut fields = input.list(|input| {
        let name = input.text()?;
        let name =
            former.next().filter(|it| ***it == *name).map_or_else(|| name.into(), Name::clone);
        Ok((name, read_value(input, 0)?))
    })?;
    holdfast_types::heap::shrink(&mut fields);
    names.clear();
    names.extend(fields.iter().map(|(name, _)| Name::clone(name)));
    Ok(Row { key, score, distance, sort_key, fields })
}

fn read_value(input: &mut Reader<'_>, depth: usize) -> Result<Value, Error> {
    Ok(match input.number()? {
        0 => Value::Null,
        1 => Value::Number(input.float()?),
        2 => Value::Text(input.bytes()?.into()),
        3 if depth < DEPTH_MAX => Value::List(input.list(|input| read_value(input, depth + 1))?),
        4 if depth < DEPTH_MAX => Value::Map(
            input.list(|input| Ok((input.text()?.into(), read_value(input, depth + 1)?)))?,
        ),
        _ => return Err(MALFORMED),
    })
}
