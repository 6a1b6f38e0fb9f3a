//! The extra libraries for scripts: `cjson`, `cmsgpack`, `struct` and `bit`.
//!
//! All are native functions. The state's memory limit bounds their output, and each limits its own
//! nesting depth.

mod bit;
mod cjson;
mod cmsgpack;
#[deny(clippy::indexing_slicing)]
mod json_read;
#[deny(clippy::indexing_slicing)]
mod msgpack_read;
#[deny(clippy::indexing_slicing)]
mod pattern;
pub(super) mod random;
#[deny(clippy::indexing_slicing)]
mod struct_pack;
pub(super) mod text;

use mlua::{Lua, MultiValue, Table, Value};

use super::runtime;

/// Puts the libraries into a table, by name.
pub(crate) fn add(lua: &Lua, libraries: &Table) -> mlua::Result<()> {
    libraries.set("bit", bit::table(lua)?)?;
    libraries.set("cjson", cjson::table(lua)?)?;
    libraries.set("cmsgpack", cmsgpack::table(lua)?)?;
    libraries.set("struct", struct_pack::table(lua)?)
}

/// The number of a table's keys, and the highest one (or 0) if all are positive integers.
fn count_keys(table: &Table) -> mlua::Result<(usize, Option<i64>)> {
    let (mut count, mut highest) = (0, Some(0));
    table.for_each(|key: Value, _: bool| {
        count += 1;
        highest = match key {
            Value::Integer(at) if at > 0 => highest.map(|highest| at.max(highest)),
            _ => None,
        };
        Ok(())
    })?;
    Ok((count, highest))
}

/// The replacements for functions of Lua's `string` library.
pub(crate) fn text(lua: &Lua) -> mlua::Result<Table> {
    text::table(lua)
}

/// Fails if `bytes` more would exceed the Lua memory limit.
fn check_room(lua: &Lua, bytes: usize) -> mlua::Result<()> {
    if bytes > super::bulk::bytes_max(lua).saturating_sub(lua.used_memory()) {
        return Err(mlua::Error::MemoryError("not enough memory".to_owned()));
    }
    Ok(())
}

/// The number of values written or read between two clock checks.
const VALUES_PER_CHECK: usize = 1000;

/// Periodically checks the clock and the memory limit while encoding. `count` counts the values.
fn check_limits_periodically(lua: &Lua, count: &mut usize, bytes: usize) -> mlua::Result<()> {
    *count += 1;
    if count.is_multiple_of(VALUES_PER_CHECK) {
        runtime::look(lua)?;
    }
    // Tables that share parts may grow without bound when they are written out.
    check_room(lua, bytes)
}

/// An error prefixed with the location of the script's call, as Lua's own libraries raise them.
fn located(lua: &Lua, text: &str) -> mlua::Error {
    let location = lua.inspect_stack(1, |frame| {
        let source = frame.source();
        let name = source.short_src.map_or_default(|name| name.into_owned());
        frame.current_line().map(|line| format!("{name}:{line}: "))
    });
    mlua::Error::runtime(format!("{}{text}", location.flatten().unwrap_or_default()))
}

/// `bad argument #1 to 'name' (number expected, got nil)`
fn bad_argument(lua: &Lua, at: usize, name: &str, wanted: &str, args: &MultiValue) -> mlua::Error {
    let got = args.get(at - 1).map_or("no value", Value::type_name);
    let got = if got == "integer" { "number" } else { got.trim_start_matches("light") };
    located(lua, &format!("bad argument #{at} to '{name}' ({wanted} expected, got {got})"))
}

/// An argument as a number. Numeric strings are coerced.
fn number(lua: &Lua, args: &MultiValue, at: usize, name: &str) -> mlua::Result<f64> {
    let value = args.get(at - 1).cloned().unwrap_or(Value::Nil);
    lua.coerce_number(value)?.ok_or_else(|| bad_argument(lua, at, name, "number", args))
}

/// An argument as Lua's own libraries read a C `int`: the low 32 bits of its whole part.
fn int(lua: &Lua, args: &MultiValue, at: usize, name: &str) -> mlua::Result<i32> {
    Ok(super::reply::whole(number(lua, args, at, name)?) as i32)
}

/// An argument as bytes. Numbers are coerced to strings.
fn bytes(lua: &Lua, args: &MultiValue, at: usize, name: &str) -> mlua::Result<Vec<u8>> {
    let value = args.get(at - 1).cloned().unwrap_or(Value::Nil);
    match lua.coerce_string(value)? {
        Some(text) => Ok(text.as_bytes().to_vec()),
        None => Err(bad_argument(lua, at, name, "string", args)),
    }
}

#[cfg(test)]
mod tests;
