//! Converts between replies and Lua values.
//!
//! ```text
//!   integer <-> number            status <-> {ok = text}       error <-> {err = text}
//!   bulk    <-> string            array  <-> table from 1 to the first nil
//!   nothing --> false             nothing (RESP3) <-> nil      map <-> {map = {...}}
//!   set     <-> {set = {member = true}}   double <-> {double = n}   and so on
//! ```
//!
//! The protocol that the script selected (`redis.setresp`) decides the conversion, not the
//! client's.
//!
//! **References.** A Lua state allows the host only a few thousand references, however much memory
//! is free. So at most one element per nesting level is held: a table is counted first, and read
//! again to be written.

use holdfast_wire::resp::ReplyBuf;
use mlua::{Function, Lua, Table, Value};

use super::bulk;

/// How deep a table may be nested in a reply.
const DEPTH_MAX: usize = 1000;

/// The cost of a table, in values: it takes many lookups before it is written.
const TABLE_COSTS: usize = 12;

/// The size of a Lua value. Tables with shared parts could expand forever, so a reply may have
/// only as many values and bytes as fit in Lua's memory.
const VALUE_BYTES: usize = 16;

/// How deep a command's reply may be nested.
const READ_DEPTH_MAX: usize = 64;

/// The first reply in the bytes, which a command of ours has written.
pub(crate) fn read(lua: &Lua, bytes: &[u8]) -> mlua::Result<Value> {
    bulk::decode(lua, bytes, || Reader { lua, rest: bytes }.value(READ_DEPTH_MAX))
}

struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn line(&mut self) -> &'a [u8] {
        let end = self.rest.windows(2).position(|pair| pair == b"\r\n").unwrap_or(self.rest.len());
        let line = self.rest.get(..end).unwrap_or_default();
        self.rest = self.rest.get(end + 2..).unwrap_or_default();
        line
    }

    fn bytes(&mut self, count: usize) -> &'a [u8] {
        let bytes = self.rest.get(..count).unwrap_or_default();
        self.rest = self.rest.get(count + 2..).unwrap_or_default();
        bytes
    }

    fn named(&self, name: &str, value: impl mlua::IntoLua) -> mlua::Result<Value> {
        let table = self.lua.create_table()?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    }

    fn verbatim(&mut self, count: usize) -> mlua::Result<Value> {
        let bytes = self.bytes(count);
        let part = |range: Option<&[u8]>| self.lua.create_string(range.unwrap_or_default());
        let table = self.lua.create_table()?;
        table.raw_set("format", part(bytes.get(..3))?)?;
        table.raw_set("string", part(bytes.get(4..))?)?;
        self.named("verbatim_string", table)
    }

    fn value(&mut self, depth: usize) -> mlua::Result<Value> {
        let line = self.line();
        let Some((kind, text)) = line.split_first() else { return Ok(Value::Nil) };
        if depth == 0 {
            return Err(mlua::Error::runtime("too deeply nested reply"));
        }
        let number: i64 = std::str::from_utf8(text).ok().and_then(|t| t.parse().ok()).unwrap_or(0);
        let count = usize::try_from(number);
        let string = |bytes: &[u8]| self.lua.create_string(bytes);
        match (kind, count) {
            (b'+', _) => self.named("ok", string(text)?),
            (b'-', _) => {
                let table = self.lua.create_table()?;
                table.raw_set("err", string(text)?)?;
                table.raw_set("ignore_error_stats_update", true)?;
                Ok(Value::Table(table))
            }
            (b':', _) => Ok(Value::Number(number as f64)),
            (b'$' | b'*', Err(_)) => Ok(Value::Boolean(false)),
            (b'$', Ok(count)) => Ok(Value::String(self.lua.create_string(self.bytes(count))?)),
            (b'*' | b'>', Ok(count)) => {
                let table = self.lua.create_table_with_capacity(count.min(self.rest.len()), 0)?;
                for at in 1..=count {
                    table.raw_set(at, self.value(depth - 1)?)?;
                }
                Ok(Value::Table(table))
            }
            (b'%', Ok(count)) => {
                let table = self.lua.create_table()?;
                for _ in 0..count {
                    let key = self.value(depth - 1)?;
                    table.raw_set(key, self.value(depth - 1)?)?;
                }
                self.named("map", table)
            }
            (b'~', Ok(count)) => {
                let table = self.lua.create_table()?;
                for _ in 0..count {
                    table.raw_set(self.value(depth - 1)?, true)?;
                }
                self.named("set", table)
            }
            (b'|', Ok(count)) => {
                // Skip the attribute, which only describes the reply after it.
                for _ in 0..count.saturating_mul(2) {
                    self.value(depth - 1)?;
                }
                self.value(depth - 1)
            }
            (b'#', _) => Ok(Value::Boolean(text == b"t")),
            (b',', _) => {
                let number = std::str::from_utf8(text).ok().and_then(|t| t.parse::<f64>().ok());
                self.named("double", number.unwrap_or(f64::NAN))
            }
            (b'(', _) => self.named("big_number", string(text)?),
            (b'=', Ok(count)) => self.verbatim(count),
            _ => Ok(Value::Nil),
        }
    }
}

/// Writes a script's result as the reply to its client. `resp3` is the script's choice. `on_error`
/// is called for each error in it, with whether that has been counted already.
///
/// A script can nest tables arbitrarily deep, so open tables are kept in a list and not on the
/// thread's stack.
pub(crate) fn write(
    lua: &Lua,
    reply: &mut ReplyBuf,
    value: Value,
    resp3: bool,
    on_error: &mut dyn FnMut(&[u8], bool),
) -> mlua::Result<()> {
    let writer = Writer { lua, next: None, reply, resp3, on_error, costs: 0 };
    write_within(writer, value, bulk::bytes_max(lua) / VALUE_BYTES)
}

fn write_within(mut writer: Writer<'_>, value: Value, costs_max: usize) -> mlua::Result<()> {
    let mut open: Vec<Open> = Vec::new();
    let mut value = Some(value);
    let end = writer.reply.len().saturating_add(bulk::bytes_max(writer.lua));
    while let Some(next) = value.take() {
        let inner = match next {
            Value::Table(_) if open.len() == DEPTH_MAX => {
                writer.reply.error("ERR reached lua stack limit");
                None
            }
            next => writer.begin(next)?,
        };
        if writer.costs > costs_max || writer.reply.len() > end {
            return Err(mlua::Error::runtime("the script's result is too large"));
        }
        open.extend(inner);
        while let Some(last) = open.last_mut() {
            value = writer.next_of(last)?;
            if value.is_some() {
                break;
            }
            open.pop();
        }
    }
    Ok(())
}

/// A table of which some parts have been written.
enum Open {
    /// Elements 1 to `count`. `at` is the last one written.
    Array { table: Table, at: usize, count: usize },
    /// `key` is the last key written. `value` is its value, if that is still to be written.
    Pairs { table: Table, key: Value, value: Option<Value>, has_values: bool },
}

struct Writer<'a> {
    lua: &'a Lua,
    /// Lua's `next`, fetched on first use.
    next: Option<Function>,
    reply: &'a mut ReplyBuf,
    resp3: bool,
    on_error: &'a mut dyn FnMut(&[u8], bool),
    /// What has been written, in values.
    costs: usize,
}

impl Writer<'_> {
    /// Writes a value; of a table only the beginning, unless it stands for a single value.
    fn begin(&mut self, value: Value) -> mlua::Result<Option<Open>> {
        self.costs += 1;
        match value {
            Value::String(text) => self.reply.bulk(&text.as_bytes()),
            Value::Integer(number) => self.reply.integer(number),
            Value::Number(number) => self.reply.integer(whole(number)),
            Value::Boolean(value) if self.resp3 => self.reply.boolean(value),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Table(table) => return self.table(table),
            _ => self.reply.null(),
        }
        Ok(None)
    }

    fn table(&mut self, table: Table) -> mlua::Result<Option<Open>> {
        self.costs += TABLE_COSTS;
        if let Value::String(text) = table.raw_get::<Value>("err")? {
            write_error_line(self.reply, &text.as_bytes());
            let counted = table.raw_get::<Value>("ignore_error_stats_update")?;
            (self.on_error)(&text.as_bytes(), counted.as_boolean() == Some(true));
            return Ok(None);
        }
        if let Value::String(text) = table.raw_get::<Value>("ok")? {
            write_line(self.reply, b'+', &text.as_bytes());
            return Ok(None);
        }
        match table.raw_get::<Value>("double")? {
            Value::Integer(number) => {
                self.reply.double(number as f64);
                return Ok(None);
            }
            Value::Number(number) => {
                self.reply.double(number);
                return Ok(None);
            }
            _ => {}
        }
        if let Value::String(digits) = table.raw_get::<Value>("big_number")? {
            self.reply.big_number(&one_line(&digits.as_bytes()));
            return Ok(None);
        }
        if let Value::Table(verbatim) = table.raw_get::<Value>("verbatim_string")?
            && let Value::String(text) = verbatim.raw_get::<Value>("string")?
            && let Value::String(format) = verbatim.raw_get::<Value>("format")?
        {
            let mut tag = *b"   ";
            for (cell, byte) in tag.iter_mut().zip(format.as_bytes().iter()) {
                *cell = *byte;
            }
            self.reply.verbatim(tag, &text.as_bytes());
            return Ok(None);
        }
        if let Value::Table(table) = table.raw_get::<Value>("map")? {
            self.reply.map(count_pairs(&table)?);
            let (key, value) = (Value::Nil, None);
            return Ok(Some(Open::Pairs { table, key, value, has_values: true }));
        }
        if let Value::Table(table) = table.raw_get::<Value>("set")? {
            self.reply.set(count_pairs(&table)?);
            let (key, value) = (Value::Nil, None);
            return Ok(Some(Open::Pairs { table, key, value, has_values: false }));
        }
        // Every value converts to a `bool`, and without a reference to it.
        let count = table.sequence_values::<bool>().try_fold(0, |n, each| each.map(|_| n + 1))?;
        self.reply.array(count);
        Ok(Some(Open::Array { table, at: 0, count }))
    }

    /// The next part of a table, or `None` at its end.
    fn next_of(&mut self, open: &mut Open) -> mlua::Result<Option<Value>> {
        match open {
            Open::Array { at, count, .. } if at == count => Ok(None),
            Open::Array { table, at, .. } => {
                *at += 1;
                table.raw_get(*at).map(Some)
            }
            Open::Pairs { table, key, value, has_values } => {
                if let Some(value) = value.take() {
                    return Ok(Some(value));
                }
                let last = std::mem::replace(key, Value::Nil);
                let step = match &self.next {
                    Some(step) => step,
                    None => self.next.insert(self.lua.globals().raw_get("next")?),
                };
                let (next, of_next) = step.call::<(Value, Value)>((&*table, last))?;
                if next.is_nil() {
                    return Ok(None);
                }
                *key = next.clone();
                *value = has_values.then_some(of_next);
                Ok(Some(next))
            }
        }
    }
}

fn count_pairs(table: &Table) -> mlua::Result<usize> {
    table.pairs::<Value, Value>().try_fold(0, |count, pair| pair.map(|_| count + 1))
}

/// Converts a number to an integer reply, truncating towards zero. A number out of range becomes
/// `i64::MIN`, as with the x86 conversion instruction.
pub(super) fn whole(number: f64) -> i64 {
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&number);
    if fits { number as i64 } else { i64::MIN }
}

fn one_line(bytes: &[u8]) -> String {
    str::from_utf8(bytes)
        .map_or_else(|_| super::api::message(bytes), str::to_owned)
        .replace(['\r', '\n'], " ")
}

/// Writes arbitrary bytes as an error line. Line breaks become spaces, except at the ends.
pub(crate) fn write_error_line(reply: &mut ReplyBuf, text: &[u8]) {
    let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let start = text.iter().take_while(|byte| is_break(byte)).count();
    let text = text.get(start..).unwrap_or_default();
    let end = text.len() - text.iter().rev().take_while(|byte| is_break(byte)).count();
    write_line(reply, b'-', text.get(..end).unwrap_or_default());
}

fn write_line(reply: &mut ReplyBuf, kind: u8, text: &[u8]) {
    let flat = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
    let mut line = vec![kind];
    // Redis treats it as a C string, which ends at the first zero byte.
    line.extend(text.iter().take_while(|byte| **byte != 0).map(flat));
    line.extend_from_slice(b"\r\n");
    reply.raw(&line);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(script: &str, costs_max: usize) -> Result<String, String> {
        let lua = Lua::new();
        let value: Value = lua.load(script).eval().unwrap();
        let mut reply = ReplyBuf::default();
        let on_error = &mut |_: &[u8], _| {};
        let writer =
            Writer { lua: &lua, next: None, reply: &mut reply, resp3: false, on_error, costs: 0 };
        write_within(writer, value, costs_max).map_err(|error| error.to_string())?;
        Ok(String::from_utf8(reply.into_bytes()).unwrap())
    }

    #[test]
    fn tables_are_written_in_order_whatever_stands_in_them() {
        let nested =
            "return {1, {2, {ok = 'well'}, {}}, {map = {k = {3}}}, {set = {m = true}}, 'x'}";
        let wanted = "*5\r\n:1\r\n*3\r\n:2\r\n+well\r\n*0\r\n*2\r\n$1\r\nk\r\n*1\r\n:3\r\n\
                      *1\r\n$1\r\nm\r\n$1\r\nx\r\n";
        assert_eq!(written(nested, 100), Ok(wanted.to_owned()));
    }

    #[test]
    fn depth_ends_in_an_error_reply_and_length_in_none() {
        let endless = written("local a = {} a[1] = a return a", usize::MAX).unwrap();
        assert!(endless.starts_with("*1\r\n*1\r\n"));
        assert!(endless.ends_with("*1\r\n-ERR reached lua stack limit\r\n"));
        // A small table that comes to 2^60 values.
        let many = "local a = {1} for i = 1, 60 do a = {a, a} end return a";
        assert!(written(many, 10_000).unwrap_err().contains("result is too large"));
    }
}
