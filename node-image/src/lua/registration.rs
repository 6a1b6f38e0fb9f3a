//! `redis.register_function`, by which a library declares its functions.
//!
//! While a library's source runs, the Lua state holds a [`Registering`]. At any other time the
//! function fails, even through a saved reference. The function's code stays in a table in Lua.

use std::collections::BTreeSet;

use mlua::{Function, Lua, MultiValue, Table, Value};

use super::api::{self, failure};
use super::shebang::ScriptFlags;

/// A function of a library.
#[derive(Debug)]
pub(crate) struct Registered {
    /// Its name.
    pub name: String,
    /// Its description.
    pub description: Option<Vec<u8>>,
    /// Its declared flags.
    pub flags: ScriptFlags,
    /// The key under which its code is stored.
    pub kept: String,
}

/// The maximum size of a library's names and descriptions. A loop in a short source could register
/// many functions, and these bytes do not count towards Lua's memory limit.
const REGISTERED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The error for a library that exceeds that, or its budget.
pub(crate) const TOO_MANY_FUNCTIONS: &str =
    "the library exceeds the size limit for registered functions";

/// The bytes charged for each function, in addition to its strings.
const BYTES_PER_FUNCTION: usize = 256;

/// What a running source has registered so far.
struct Registering {
    kept: Table,
    next: u64,
    names: BTreeSet<String>,
    functions: Vec<Registered>,
    bytes: usize,
    budget: usize,
}

/// The `redis` table that a library's source sees.
pub(crate) fn table(lua: &Lua) -> mlua::Result<Table> {
    let redis = api::common(lua)?;
    redis.set("register_function", lua.create_function(register_function)?)?;
    Ok(redis)
}

/// The same as `server`, with that name in its errors.
pub(super) fn server_table(lua: &Lua) -> mlua::Result<Table> {
    let register = lua.create_function(|lua, args| {
        register_function(lua, args).map_err(|error| {
            let text = api::error_text(&error)
                .replace("redis.", "server.")
                .replace("Library names", "Function names");
            failure(text.trim_start_matches("ERR "))
        })
    })?;
    let server = api::common(lua)?;
    server.set("register_function", register)?;
    Ok(server)
}

/// Functions can be registered from now on; their code goes into `kept`, under numbers from `next`
/// on. Their names and descriptions may take `budget` bytes.
pub(super) fn begin(lua: &Lua, kept: &Table, next: u64, budget: usize) {
    let (names, functions) = (BTreeSet::new(), Vec::new());
    lua.set_app_data(Registering { kept: kept.clone(), next, names, functions, bytes: 0, budget });
}

/// What was registered, and the next number that is free.
pub(crate) fn end(lua: &Lua) -> (Vec<Registered>, u64) {
    let registering = lua.remove_app_data::<Registering>();
    registering.map_or((Vec::new(), 0), |registering| (registering.functions, registering.next))
}

/// A function as the source describes it.
struct Described {
    name: String,
    code: Function,
    description: Option<Vec<u8>>,
    flags: ScriptFlags,
}

fn register_function(lua: &Lua, args: MultiValue) -> mlua::Result<()> {
    if lua.app_data_ref::<Registering>().is_none() {
        return Err(failure("redis.register_function can only be called on FUNCTION LOAD command"));
    }
    let described = match (args.len(), args.front(), args.get(1)) {
        (1, Some(Value::Table(options)), _) => by_name(lua, options)?,
        (1, ..) => {
            return Err(failure(
                "calling redis.register_function with a single argument is only applicable to \
                 Lua table (representing named arguments).",
            ));
        }
        (2, Some(name), Some(code)) => by_position(lua, name, code)?,
        _ => return Err(failure("wrong number of arguments to redis.register_function")),
    };
    let Some(mut registering) = lua.app_data_mut::<Registering>() else { return Ok(()) };
    let Described { name, code, description, flags } = described;
    if registering.names.contains(&name) {
        return Err(failure("Function already exists in the library"));
    }
    let bytes = name.len() + description.as_ref().map_or(0, Vec::len) + BYTES_PER_FUNCTION;
    registering.bytes += bytes;
    // The index of all functions has the name twice more.
    let left = registering.budget.checked_sub(bytes + 2 * name.len());
    let left = left.filter(|_| registering.bytes <= REGISTERED_BYTES_MAX);
    registering.budget = left.ok_or_else(|| failure(TOO_MANY_FUNCTIONS))?;
    registering.names.insert(name.clone());
    let kept = registering.next.to_string();
    registering.next += 1;
    registering.kept.raw_set(kept.as_str(), code)?;
    registering.functions.push(Registered { name, description, flags, kept });
    Ok(())
}

/// `redis.register_function('name', callback)`
fn by_position(lua: &Lua, name: &Value, code: &Value) -> mlua::Result<Described> {
    let name = text(lua, name)?
        .ok_or_else(|| failure("first argument to redis.register_function must be a string"))?;
    let Value::Function(code) = code else {
        return Err(failure("second argument to redis.register_function must be a function"));
    };
    let flags = ScriptFlags::default();
    Ok(Described { name: checked(&name)?, code: code.clone(), description: None, flags })
}

/// `redis.register_function{function_name='name', callback=callback, ...}`
fn by_name(lua: &Lua, options: &Table) -> mlua::Result<Described> {
    const UNKNOWN: &str = "unknown argument given to redis.register_function";
    let (mut name, mut code, mut description) = (None, None, None);
    let mut flags = ScriptFlags::default();
    for option in options.pairs::<Value, Value>() {
        let (key, value) = option?;
        let Value::String(key) = key else { return Err(failure(UNKNOWN)) };
        let wrong = |wanted: &str| {
            let key = api::message(&key.as_bytes());
            failure(&format!("{key} argument given to redis.register_function must be {wanted}"))
        };
        let key = key.as_bytes().to_ascii_lowercase();
        match (key.as_slice(), &value) {
            (b"function_name", value) => {
                name = Some(text(lua, value)?.ok_or_else(|| wrong("a string"))?);
            }
            (b"description", value) => {
                description = Some(text(lua, value)?.ok_or_else(|| wrong("a string"))?);
            }
            (b"callback", Value::Function(value)) => code = Some(value.clone()),
            (b"callback", _) => return Err(wrong("a function")),
            (b"flags", Value::Table(names)) => flags = read_flags(names)?,
            (b"flags", _) => {
                return Err(failure(
                    "flags argument to redis.register_function must be a table representing \
                     function flags",
                ));
            }
            _ => return Err(failure(UNKNOWN)),
        }
    }
    let name =
        name.ok_or_else(|| failure("redis.register_function must get a function name argument"))?;
    let code =
        code.ok_or_else(|| failure("redis.register_function must get a callback argument"))?;
    Ok(Described { name: checked(&name)?, code, description, flags })
}

fn read_flags(names: &Table) -> mlua::Result<ScriptFlags> {
    let mut flags = ScriptFlags::default();
    for name in names.sequence_values::<Value>() {
        let flag = match name? {
            Value::String(name) => ScriptFlags::named(&name.as_bytes()),
            _ => None,
        };
        flags.0 |= flag.ok_or_else(|| failure("unknown flag given"))?.0;
    }
    Ok(flags)
}

/// A string, or a number as its text.
fn text(lua: &Lua, value: &Value) -> mlua::Result<Option<Vec<u8>>> {
    Ok(lua.coerce_string(value.clone())?.map(|text| text.as_bytes().to_vec()))
}

fn checked(name: &[u8]) -> mlua::Result<String> {
    if !is_name(name) {
        return Err(failure(BAD_NAME));
    }
    Ok(String::from_utf8_lossy(name).into_owned())
}

/// Names of libraries and functions are words of letters, digits and underscores.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// The error for an invalid name.
pub(crate) const BAD_NAME: &str = "Library names can only contain letters, numbers, or \
                                   underscores(_) and must be at least one character long";
