//! The shapes of replies, in RESP2 and RESP3.

use holdfast_wire::resp::{Protocol, ReplyBuf, format_double};

use super::columns::{DIGITS, PAYLOAD};
use crate::rows::{Name, Row, Value, format_number};

/// A small reply, or a part of one. RESP2 has arrays in place of sets and maps.
#[derive(Debug, Clone)]
pub(crate) enum Item {
    Status(&'static str),
    Bulk(Vec<u8>),
    Integer(u64),
    Double(f64),
    Value(Value),
    List(Vec<Item>),
    Set(Vec<Item>),
    Map(Vec<(Item, Item)>),
    /// Is RESP already.
    Encoded(Vec<u8>),
    /// What RESP2 has, and what RESP3 has.
    Either(Box<[Item; 2]>),
}

impl Item {
    pub(crate) const OK: Self = Self::Status("OK");

    pub(crate) fn bulk(bytes: impl AsRef<[u8]>) -> Self {
        Self::Bulk(bytes.as_ref().to_vec())
    }

    pub(crate) fn record(entries: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Map(entries.into_iter().map(|(name, item)| (Self::Status(name), item)).collect())
    }

    pub(crate) fn either(resp2: Self, resp3: Self) -> Self {
        Self::Either(Box::new([resp2, resp3]))
    }

    pub(crate) fn encode(&self, protocol: Protocol) -> Vec<u8> {
        let mut out = ReplyBuf::new(protocol);
        self.write(&mut out);
        out.into_bytes()
    }

    fn write(&self, out: &mut ReplyBuf) {
        match self {
            Self::Status(text) => out.simple(text),
            Self::Bulk(bytes) => out.bulk(bytes),
            Self::Integer(number) => out.integer(*number as i64),
            Self::Double(number) => out.double(*number),
            Self::Value(value) => write_value(out, value),
            Self::List(items) | Self::Set(items) => {
                let header =
                    if matches!(self, Self::Set(_)) { ReplyBuf::set } else { ReplyBuf::array };
                header(out, items.len());
                items.iter().for_each(|item| item.write(out));
            }
            Self::Map(entries) => {
                out.map(entries.len());
                entries.iter().flat_map(|(name, item)| [name, item]).for_each(|it| it.write(out));
            }
            Self::Encoded(bytes) => out.raw(bytes),
            Self::Either(items) => {
                let [resp2, resp3] = &**items;
                if out.is_resp3() { resp3 } else { resp2 }.write(out);
            }
        }
    }
}

/// A part of a row in the reply to FT.SEARCH or FT.AGGREGATE. They appear in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Key,
    Score,
    Payload,
    SortKey,
    Fields,
}

/// The reply to FT.SEARCH or FT.AGGREGATE.
pub(crate) fn results(protocol: Protocol, total: u64, rows: &[Row], parts: &[Part]) -> Vec<u8> {
    let mut out = with_room_for(rows, protocol);
    write_results(&mut out, total, rows, parts);
    out.into_bytes()
}

/// A buffer that doubles would leave a block of each size with the thread.
fn with_room_for(rows: &[Row], protocol: Protocol) -> ReplyBuf {
    let bytes = rows.iter().map(|row| size_of::<Value>() + row.key.len() + row.field_bytes());
    ReplyBuf::from_bytes(Vec::with_capacity(bytes.sum()), protocol)
}

fn write_results(out: &mut ReplyBuf, total: u64, rows: &[Row], parts: &[Part]) {
    if !out.is_resp3() {
        out.array(1 + rows.len() * parts.len());
        out.integer(total as i64);
        for row in rows {
            parts.iter().for_each(|part| write_part(out, row, *part));
        }
        return;
    }
    out.map(5);
    out.raw(b"+attributes\r\n*0\r\n+format\r\n+STRING\r\n+results\r\n");
    out.array(rows.len());
    for row in rows {
        out.map(parts.len() + 1);
        for part in parts {
            out.simple(match part {
                Part::Key => "id",
                Part::Score => "score",
                Part::Payload => "payload",
                Part::SortKey => "sortkey",
                Part::Fields => "extra_attributes",
            });
            write_part(out, row, *part);
        }
        out.raw(b"+values\r\n*0\r\n");
    }
    out.simple("total_results");
    out.integer(total as i64);
    out.raw(b"+warning\r\n*0\r\n");
}

/// A page of a cursor. The id is 0 after the last one.
pub(crate) fn page(protocol: Protocol, total: u64, rows: &[Row], id: u64) -> Vec<u8> {
    let mut out = with_room_for(rows, protocol);
    out.array(2);
    write_results(&mut out, total, rows, &[Part::Fields]);
    out.integer(id as i64);
    out.into_bytes()
}

/// The reply to FT.HYBRID.
pub(super) fn hybrid(total: u64, rows: Vec<Row>, elapsed_ms: f64) -> Item {
    let rows = rows.into_iter().map(|row| Item::Value(Value::Map(row.fields)));
    Item::record([
        ("total_results", Item::Integer(total)),
        ("results", Item::List(rows.collect())),
        ("warnings", Item::List(Vec::new())),
        ("execution_time", Item::Double(elapsed_ms)),
    ])
}

/// The reply to FT.PROFILE.
pub(super) fn profile(
    results: Vec<u8>,
    shards: Vec<Item>,
    coordinator: Item,
    protocol: Protocol,
) -> Item {
    let results = Item::Encoded(results);
    let profile = Item::record([("Shards", Item::List(shards)), ("Coordinator", coordinator)]);
    match protocol {
        Protocol::Resp2 => Item::List(vec![results, profile]),
        Protocol::Resp3 => Item::record([("Results", results), ("Profile", profile)]),
    }
}

/// A term, and its suggestions with their scores.
pub(super) type Correction = (String, Vec<(String, f64)>);

/// The reply to FT.SPELLCHECK.
pub(super) fn suggestions(terms: &[Correction]) -> Item {
    let (mut resp2, mut resp3) = (Vec::new(), Vec::new());
    for (term, suggestions) in terms {
        let suggestions = suggestions.iter().map(|(text, score)| {
            let (text, score) = (Item::bulk(text), Item::Double(*score));
            let pair = Item::List(vec![score.clone(), text.clone()]);
            Item::either(pair, Item::Map(vec![(text, score)]))
        });
        let suggestions = Item::List(suggestions.collect());
        resp2.push(Item::List(vec![Item::Status("TERM"), Item::bulk(term), suggestions.clone()]));
        resp3.push((Item::bulk(term), suggestions));
    }
    Item::either(Item::List(resp2), Item::record([("results", Item::Map(resp3))]))
}

fn write_part(out: &mut ReplyBuf, row: &Row, part: Part) {
    match part {
        Part::Key => out.bulk(&row.key),
        Part::Score => out.double(row.score),
        Part::Payload => write_value(out, row.get(PAYLOAD).unwrap_or(&Value::Null)),
        Part::SortKey => match &row.sort_key {
            Value::Number(number) => out.bulk_str(&format!("#{}", format_double(*number))),
            Value::Text(text) => out.bulk(&[b"$", &**text].concat()),
            _ => out.null(),
        },
        Part::Fields => write_fields(out, &row.fields),
    }
}

fn write_fields(out: &mut ReplyBuf, fields: &[(Name, Value)]) {
    let shown = fields.iter().filter(|(name, _)| **name != *PAYLOAD && !name.starts_with(DIGITS));
    out.map(shown.clone().count());
    for (name, value) in shown {
        out.bulk_str(name);
        write_value(out, value);
    }
}

fn write_value(out: &mut ReplyBuf, value: &Value) {
    match value {
        Value::Null => out.null(),
        Value::Number(number) => out.bulk_str(&format_number(*number)),
        Value::Text(text) => out.bulk(text),
        Value::List(items) => {
            out.array(items.len());
            items.iter().for_each(|item| write_value(out, item));
        }
        Value::Map(fields) => write_fields(out, fields),
    }
}
