//! Replacements for the `string` functions that can run long on short input: find, match, gsub, rep
//! and gmatch.
//!
//! Results and errors match Lua 5.1. `pattern.rs` does the matching.

use std::ops::Range;

use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::pattern::{Capture, Clock, Matcher, Stop};
use super::{bad_argument, check_room, located, number};
use crate::lua::runtime;

/// Bytes that have a meaning in patterns.
const SPECIAL: &[u8] = b"^$*+?.([%-";

/// The functions, by name; `step` is for gmatch.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.set("find", lua.create_function(|lua, args| search(lua, &args, "find"))?)?;
    table.set("match", lua.create_function(|lua, args| search(lua, &args, "match"))?)?;
    table.set("gsub", lua.create_function(gsub)?)?;
    table.set("rep", lua.create_function(rep)?)?;
    table.set("step", lua.create_function(step)?)?;
    Ok(table)
}

/// Checks the running script's clock.
struct ScriptsClock<'a>(&'a Lua);

impl Clock for ScriptsClock<'_> {
    type Error = mlua::Error;

    fn tick(&mut self) -> mlua::Result<()> {
        runtime::look(self.0)
    }
}

fn raise(lua: &Lua, stop: Stop<mlua::Error>) -> mlua::Error {
    match stop {
        Stop::Wrong(text) => located(lua, &text),
        Stop::Ended(error) => error,
    }
}

fn text(lua: &Lua, args: &MultiValue, at: usize, name: &str) -> mlua::Result<LuaString> {
    let value = args.get(at - 1).cloned().unwrap_or(Value::Nil);
    lua.coerce_string(value)?.ok_or_else(|| bad_argument(lua, at, name, "string", args))
}

fn value_of(lua: &Lua, text: &[u8], capture: Capture) -> mlua::Result<Value> {
    Ok(match capture {
        Capture::Position(at) => Value::Integer(at as i64),
        Capture::Part(part) => {
            Value::String(lua.create_string(text.get(part).unwrap_or_default())?)
        }
    })
}

fn is_given(args: &MultiValue, at: usize) -> bool {
    args.get(at - 1).is_some_and(|value| !value.is_nil())
}

/// Where a search begins, from 0. Negative numbers count from the end.
fn first(lua: &Lua, args: &MultiValue, len: usize, name: &str) -> mlua::Result<usize> {
    if !is_given(args, 3) {
        return Ok(0);
    }
    let init = number(lua, args, 3, name)? as i64;
    let init = if init < 0 { (len as i64).saturating_add(init).saturating_add(1) } else { init };
    Ok(usize::try_from(init - 1).unwrap_or(0).min(len))
}

/// `string.find` and `string.match`
fn search(lua: &Lua, args: &MultiValue, name: &str) -> mlua::Result<MultiValue> {
    let (subject, pattern) = (text(lua, args, 1, name)?, text(lua, args, 2, name)?);
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let from = first(lua, args, subject.len(), name)?;
    let finds = name == "find";
    let plain = args.get(3).is_some_and(|value| !value.is_nil() && *value != Value::Boolean(false));
    let upto_zero = pattern.split(|byte| *byte == 0).next().unwrap_or_default();
    if finds && (plain || !upto_zero.iter().any(|byte| SPECIAL.contains(byte))) {
        let found = find_plain(subject.get(from..).unwrap_or_default(), &pattern);
        let ends = |at: usize| [from + at + 1, from + at + pattern.len()];
        return Ok(match found {
            Some(at) => ends(at).into_iter().map(|index| Value::Integer(index as i64)).collect(),
            None => MultiValue::from_iter([Value::Nil]),
        });
    }
    let (anchored, pattern) = match pattern.split_first() {
        Some((b'^', rest)) => (true, rest),
        _ => (false, &*pattern),
    };
    let mut matcher = Matcher::new(&subject, pattern, ScriptsClock(lua));
    for start in from..=subject.len() {
        if let Some(end) = matcher.at(start).map_err(|stop| raise(lua, stop))? {
            let mut values = MultiValue::new();
            if finds {
                values.push_back(Value::Integer(start as i64 + 1));
                values.push_back(Value::Integer(end as i64));
            }
            if !finds || !matcher.is_plain() {
                for capture in matcher.captures(start..end).map_err(|stop| raise(lua, stop))? {
                    values.push_back(value_of(lua, &subject, capture)?);
                }
            }
            return Ok(values);
        }
        if anchored {
            break;
        }
    }
    Ok(MultiValue::from_iter([Value::Nil]))
}

fn find_plain(text: &[u8], wanted: &[u8]) -> Option<usize> {
    let Some((head, tail)) = wanted.split_first() else { return Some(0) };
    let mut from = 0;
    loop {
        let rest = text.get(from..)?;
        let at = rest.iter().position(|byte| byte == head)?;
        if rest.get(at + 1..)?.starts_with(tail) {
            return Some(from + at);
        }
        from += at + 1;
    }
}

/// `step(text, pattern, from)`: returns where the next step of gmatch begins, followed by the
/// captures if there was a match.
fn step(lua: &Lua, args: MultiValue) -> mlua::Result<MultiValue> {
    let (subject, pattern) = (text(lua, &args, 1, "gmatch")?, text(lua, &args, 2, "gmatch")?);
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let from = number(lua, &args, 3, "gmatch")? as usize;
    let mut matcher = Matcher::new(&subject, &pattern, ScriptsClock(lua));
    for start in from..=subject.len() {
        if let Some(end) = matcher.at(start).map_err(|stop| raise(lua, stop))? {
            let next = if end == start { end + 1 } else { end };
            let mut values = MultiValue::from_iter([Value::Integer(next as i64)]);
            for capture in matcher.captures(start..end).map_err(|stop| raise(lua, stop))? {
                values.push_back(value_of(lua, &subject, capture)?);
            }
            return Ok(values);
        }
    }
    Ok(MultiValue::from_iter([Value::Integer(subject.len() as i64 + 1)]))
}

/// `string.gsub`
fn gsub(lua: &Lua, args: MultiValue) -> mlua::Result<(LuaString, i64)> {
    const NAME: &str = "gsub";
    let (subject, pattern) = (text(lua, &args, 1, NAME)?, text(lua, &args, 2, NAME)?);
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let by = match args.get(2).cloned().unwrap_or(Value::Nil) {
        number @ (Value::Integer(_) | Value::Number(_)) => {
            lua.coerce_string(number)?.map_or(Value::Nil, Value::String)
        }
        by @ (Value::String(_) | Value::Table(_) | Value::Function(_)) => by,
        _ => {
            let text = "bad argument #3 to 'gsub' (string/function/table expected)";
            return Err(located(lua, text));
        }
    };
    let most = if is_given(&args, 4) { number(lua, &args, 4, NAME)? as i64 } else { i64::MAX };
    let (anchored, pattern) = match pattern.split_first() {
        Some((b'^', rest)) => (true, rest),
        _ => (false, &*pattern),
    };
    let mut matcher = Matcher::new(&subject, pattern, ScriptsClock(lua));
    let (mut out, mut at, mut count) = (Vec::new(), 0, 0);
    while count < most {
        let end = matcher.at(at).map_err(|stop| raise(lua, stop))?;
        if let Some(end) = end {
            count += 1;
            replace(lua, &mut out, &subject, &matcher, at..end, &by)?;
            check_room(lua, out.len())?;
        }
        match (end, subject.get(at)) {
            (Some(end), _) if end > at => at = end,
            (_, Some(byte)) => {
                out.push(*byte);
                at += 1;
            }
            (_, None) => break,
        }
        if anchored {
            break;
        }
    }
    out.extend_from_slice(subject.get(at..).unwrap_or_default());
    Ok((lua.create_string(out)?, count))
}

/// Appends the replacement for one match.
fn replace(
    lua: &Lua,
    out: &mut Vec<u8>,
    subject: &[u8],
    matcher: &Matcher<'_, ScriptsClock<'_>>,
    whole: Range<usize>,
    by: &Value,
) -> mlua::Result<()> {
    let captures = || matcher.captures(whole.clone()).map_err(|stop| raise(lua, stop));
    let values = || captures()?.into_iter().map(|c| value_of(lua, subject, c)).collect();
    let value = match by {
        Value::String(by) => {
            return fill_in(lua, out, subject, matcher, whole, &by.as_bytes());
        }
        Value::Function(by) => {
            let values: mlua::Result<MultiValue> = values();
            by.call::<Value>(values?)?
        }
        Value::Table(by) => {
            let values: mlua::Result<MultiValue> = values();
            by.get::<Value>(values?.pop_front().unwrap_or(Value::Nil))?
        }
        _ => Value::Nil,
    };
    match value {
        Value::Nil | Value::Boolean(false) => {
            out.extend_from_slice(subject.get(whole).unwrap_or_default());
        }
        Value::String(text) => out.extend_from_slice(&text.as_bytes()),
        number @ (Value::Integer(_) | Value::Number(_)) => {
            let text = lua.coerce_string(number)?;
            text.iter().for_each(|text| out.extend_from_slice(&text.as_bytes()));
        }
        other => {
            let text = format!("invalid replacement value (a {})", other.type_name());
            return Err(located(lua, &text));
        }
    }
    Ok(())
}

/// Adds a replacement in which `%0` is the match and `%1` a capture.
fn fill_in(
    lua: &Lua,
    out: &mut Vec<u8>,
    subject: &[u8],
    matcher: &Matcher<'_, ScriptsClock<'_>>,
    whole: Range<usize>,
    by: &[u8],
) -> mlua::Result<()> {
    let mut rest = by;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        if *byte != b'%' {
            out.push(*byte);
            continue;
        }
        // A trailing `%` escapes the zero byte that ends a C string.
        let (what, after) = rest.split_first().unwrap_or((&0, rest));
        rest = after;
        let capture = match what {
            b'0' => Capture::Part(whole.clone()),
            b'1' if matcher.is_plain() => Capture::Part(whole.clone()),
            b'1'..=b'9' => {
                let at = usize::from(what - b'1');
                matcher.capture(at).map_err(|stop| raise(lua, stop))?
            }
            literal => {
                out.push(*literal);
                continue;
            }
        };
        match capture {
            Capture::Position(at) => out.extend_from_slice(at.to_string().as_bytes()),
            Capture::Part(part) => out.extend_from_slice(subject.get(part).unwrap_or_default()),
        }
    }
    Ok(())
}

/// `string.rep`
fn rep(lua: &Lua, args: MultiValue) -> mlua::Result<LuaString> {
    let part = text(lua, &args, 1, "rep")?;
    let part = part.as_bytes();
    let count = number(lua, &args, 2, "rep")?;
    // The cast saturates, and turns NaN into 0.
    let count = if part.is_empty() { 0 } else { count as usize };
    let len = part.len().saturating_mul(count);
    check_room(lua, len)?;
    lua.create_string(part.repeat(count))
}
