//! The `redis` table that scripts see. As in Valkey, `server` is another name for it.
//!
//! Its functions are fixed for the life of a Lua state, so a library may keep references to them.
//! They find the running script's session through [`host`]. They are native functions, so
//! `return redis.call(...)` leaves the script's frame on the stack, and an error can name the line.

use holdfast_wire::resp::double;
use holdfast_wire::resp::reply::ReplyBuf;
use mlua::{BorrowedBytes, Lua, MultiValue, Table, Value};
use sha1::{Digest, Sha1};

use super::host::{self, Host};
use super::{debugger, reply, runtime};
use crate::messages::reply::CommandError;

/// A longer error or log line of a script is truncated.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// An error that reaches the script as a table, as failed commands do.
#[derive(Debug, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.text))]
struct Failure {
    text: Vec<u8>,
    /// Whether the error statistics already count it.
    counted: bool,
}

pub(super) fn failure(text: &str) -> mlua::Error {
    mlua::Error::external(Failure { text: format!("ERR {text}").into_bytes(), counted: false })
}

/// Converts a host error for a script: a table for a failed command, otherwise the text.
pub(crate) fn unwrap(lua: &Lua, value: Value) -> mlua::Result<Value> {
    let Value::Error(error) = &value else { return Ok(value) };
    match innermost(error) {
        mlua::Error::ExternalError(inner) => match inner.downcast_ref::<Failure>() {
            Some(failure) => error_table(lua, &failure.text, failure.counted).map(Value::Table),
            None => Ok(Value::String(lua.create_string(inner.to_string())?)),
        },
        _ => Ok(Value::String(lua.create_string(error_text(error))?)),
    }
}

fn innermost(error: &mlua::Error) -> &mlua::Error {
    match error {
        mlua::Error::CallbackError { cause, .. } => innermost(cause),
        other => other,
    }
}

/// One line that says what went wrong, without the stack.
pub(crate) fn error_text(error: &mlua::Error) -> String {
    match innermost(error) {
        // Clients do not need the Lua stack trace.
        mlua::Error::RuntimeError(text) => {
            text.split("\nstack traceback:").next().unwrap_or(text).to_owned()
        }
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        other => other.to_string().lines().next().unwrap_or_default().to_owned(),
    }
}

/// The text of a script's error value.
pub(crate) fn value_text(error: &Value) -> String {
    match error {
        Value::Table(table) => match table.raw_get::<Value>("err") {
            Ok(Value::String(text)) => message(&text.as_bytes()),
            _ => "ERR unknown error".to_owned(),
        },
        Value::String(text) => format!("ERR {}", message(&text.as_bytes())),
        _ => "ERR unknown error".to_owned(),
    }
}

/// A script's bytes as the text of an error or a log line. They can triple here, and are then
/// copied outside Lua's memory limit.
pub(crate) fn message(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes.get(..MESSAGE_BYTES_MAX).unwrap_or(bytes)).into_owned()
}

/// The Lua table that represents an error.
pub(crate) fn error_table(lua: &Lua, text: &[u8], counted: bool) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(text)?)?;
    if counted {
        table.raw_set("ignore_error_stats_update", true)?;
    }
    Ok(table)
}

/// The length of a script's digest. Names of any other length are not looked up.
pub(crate) const SHA1_DIGITS: usize = 40;

/// The name of a script: 40 hexadecimal digits.
pub(crate) fn sha1_hex(text: &[u8]) -> String {
    let mut name = String::with_capacity(40);
    for byte in Sha1::digest(text) {
        for digit in [byte >> 4, byte & 15] {
            name.extend(char::from_digit(u32::from(digit), 16));
        }
    }
    name
}

/// Calls the host of the running script.
fn ask<R>(question: impl FnOnce(&mut dyn Host) -> R) -> mlua::Result<R> {
    let outside = || mlua::Error::external(Failure { text: host::OUTSIDE.into(), counted: false });
    host::ask(question).ok_or_else(outside)
}

/// The part of the `redis` table shared by scripts and by libraries that register functions.
pub(crate) fn common(lua: &Lua) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    for (name, number) in
        [("LOG_DEBUG", 0), ("LOG_VERBOSE", 1), ("LOG_NOTICE", 2), ("LOG_WARNING", 3)]
    {
        redis.set(name, number)?;
    }
    for (name, version) in [("REDIS", crate::REDIS_VERSION), ("VALKEY", crate::VALKEY_VERSION)] {
        let parts = version.split('.').filter_map(|part| part.parse::<u32>().ok());
        redis
            .set(format!("{name}_VERSION_NUM"), parts.fold(0, |number, part| number << 8 | part))?;
        redis.set(format!("{name}_VERSION"), version)?;
    }
    redis.set("SERVER_NAME", "redis")?;
    redis.set("log", lua.create_function(log)?)?;
    Ok(redis)
}

/// The `redis` table for scripts or for functions.
pub(crate) fn table(lua: &Lua, functions: bool) -> mlua::Result<Table> {
    let redis = common(lua)?;
    for (name, number) in
        [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)]
    {
        redis.set(name, number)?;
    }
    redis.set("call", lua.create_function(call)?)?;
    redis.set("pcall", lua.create_function(pcall)?)?;
    redis.set("acl_check_cmd", lua.create_function(acl_check_cmd)?)?;
    redis.set("error_reply", lua.create_function(error_reply)?)?;
    redis.set("status_reply", lua.create_function(status_reply)?)?;
    redis.set("sha1hex", lua.create_function(sha1hex)?)?;
    redis.set("setresp", lua.create_function(setresp)?)?;
    redis.set("set_repl", lua.create_function(set_repl)?)?;
    if functions {
        return Ok(redis);
    }
    // Effects are replicated in any case.
    redis.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    redis.set("breakpoint", lua.create_function(breakpoint)?)?;
    redis.set("debug", lua.create_function(debug)?)?;
    Ok(redis)
}

/// The `os` table. It has only `clock`: the CPU time of the process in seconds.
pub(super) fn os_table(lua: &Lua) -> mlua::Result<Table> {
    let clock = lua.create_function(|_, ()| {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
    })?;
    lua.create_table_from([("clock", clock)])
}

fn breakpoint(lua: &Lua, _: MultiValue) -> mlua::Result<bool> {
    Ok(runtime::debugger(lua).inspect(|debugger| debugger.stop()).is_some())
}

fn debug(lua: &Lua, args: MultiValue) -> mlua::Result<()> {
    if let Some(debugger) = runtime::debugger(lua) {
        let line = runtime::location_in_script(lua, 0).map_or(0, |location| location.line);
        let shown: Vec<String> = args.iter().map(debugger::show).collect();
        debugger.say(&format!("<debug> line {line}: {}", shown.join(", ")));
    }
    Ok(())
}

/// Raises the error that a command replied.
fn raise(error: &Value) -> mlua::Error {
    let Value::Table(table) = error else { return failure("failed to run a command") };
    let text = match table.raw_get::<Value>("err") {
        Ok(Value::String(text)) => text.as_bytes().to_vec(),
        _ => Vec::new(),
    };
    mlua::Error::external(Failure { text, counted: true })
}

/// An argument of a command: a string, or the shortest text of a number.
enum Arg {
    Text(BorrowedBytes),
    Digits(String),
}

impl Arg {
    fn of(value: &Value) -> Option<Self> {
        // Unlike in a reply, zero loses its sign and NaN keeps it.
        let digits = |number: f64| {
            let sign = if number.is_nan() && number.is_sign_negative() { "-" } else { "" };
            let mut text = double::shortest(if number == 0.0 { 0.0 } else { number });
            text.insert_str(0, sign);
            Arg::Digits(text)
        };
        match value {
            Value::String(text) => Some(Arg::Text(text.as_bytes())),
            Value::Integer(number) => Some(digits(*number as f64)),
            Value::Number(number) => Some(digits(*number)),
            _ => None,
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Arg::Text(text) => text,
            Arg::Digits(digits) => digits.as_bytes(),
        }
    }
}

/// Passes a request to the host. A rejection is returned as the inner error.
fn request<R>(
    args: &MultiValue,
    question: impl FnOnce(&mut dyn Host, &[&[u8]]) -> Result<R, CommandError>,
) -> mlua::Result<Result<R, CommandError>> {
    if args.is_empty() {
        return Ok(Err(CommandError::new(
            "ERR Please specify at least one argument for this redis lib call",
        )));
    }
    let Some(argv) = args.iter().map(Arg::of).collect::<Option<Vec<Arg>>>() else {
        return Ok(Err(CommandError::new("ERR Command arguments must be strings or integers")));
    };
    let argv: Vec<&[u8]> = argv.iter().map(Arg::bytes).collect();
    ask(|host| question(host, &argv))
}

fn run(args: &MultiValue) -> mlua::Result<Result<ReplyBuf, CommandError>> {
    request(args, |host, argv| host.command(argv))
}

/// Raises a rejection that the error statistics already count.
fn refused(error: &CommandError) -> mlua::Error {
    mlua::Error::external(Failure { text: error.as_str().into(), counted: true })
}

fn call(lua: &Lua, args: MultiValue) -> mlua::Result<Value> {
    let reply = run(&args)?.map_err(|error| refused(&error))?;
    let value = reply::read(lua, reply.as_bytes())?;
    if reply.as_bytes().starts_with(b"-") { Err(raise(&value)) } else { Ok(value) }
}

fn pcall(lua: &Lua, args: MultiValue) -> mlua::Result<Value> {
    match run(&args)? {
        Ok(reply) => reply::read(lua, reply.as_bytes()),
        Err(error) => error_table(lua, error.as_str().as_bytes(), true).map(Value::Table),
    }
}

fn acl_check_cmd(_: &Lua, args: MultiValue) -> mlua::Result<bool> {
    request(&args, |host, argv| host.may_run(argv))?.map_err(|error| refused(&error))
}

fn one_text(args: &MultiValue) -> Option<Vec<u8>> {
    match (args.len(), args.front()) {
        (1, Some(Value::String(text))) => Some(text.as_bytes().to_vec()),
        _ => None,
    }
}

const NOT_ONE_TEXT: &[u8] = b"ERR wrong number or type of arguments";

fn error_reply(lua: &Lua, args: MultiValue) -> mlua::Result<Table> {
    let Some(text) = one_text(&args) else { return error_table(lua, NOT_ONE_TEXT, false) };
    let text = text.strip_prefix(b"-").unwrap_or(&text);
    // A single word is a message without an error code.
    if text.contains(&b' ') {
        error_table(lua, text.trim_ascii_end(), false)
    } else {
        error_table(lua, &[b"ERR ", text].concat(), false)
    }
}

fn status_reply(lua: &Lua, args: MultiValue) -> mlua::Result<Table> {
    let Some(text) = one_text(&args) else { return error_table(lua, NOT_ONE_TEXT, false) };
    let table = lua.create_table()?;
    table.raw_set("ok", lua.create_string(text)?)?;
    Ok(table)
}

fn sha1hex(lua: &Lua, args: MultiValue) -> mlua::Result<String> {
    if args.len() != 1 {
        return Err(failure("wrong number of arguments"));
    }
    let text = lua.coerce_string(args.front().cloned().unwrap_or(Value::Nil))?;
    Ok(text.map_or_else(|| sha1_hex(b""), |text| sha1_hex(&text.as_bytes())))
}

fn log(lua: &Lua, args: MultiValue) -> mlua::Result<()> {
    if args.len() < 2 {
        return Err(failure("redis.log() requires two arguments or more."));
    }
    let Some(level) = number(lua, &args) else {
        return Err(failure("First argument must be a number (log level)."));
    };
    if !(0..=3).contains(&level) {
        return Err(failure("Invalid debug level."));
    }
    let mut line = Vec::new();
    for arg in args.iter().skip(1) {
        if let Some(part) = lua.coerce_string(arg.clone())? {
            let left = MESSAGE_BYTES_MAX.saturating_sub(line.len());
            line.extend(part.as_bytes().iter().take(left));
            line.push(b' ');
        }
    }
    line.pop();
    let text = message(&line);
    match level {
        0 => tracing::debug!("{text}"),
        1 | 2 => tracing::info!("{text}"),
        _ => tracing::warn!("{text}"),
    }
    Ok(())
}

/// The first argument without its fraction. A numeric string counts too.
fn number(lua: &Lua, args: &MultiValue) -> Option<i64> {
    lua.coerce_number(args.front()?.clone()).ok()?.map(reply::whole)
}

fn setresp(lua: &Lua, args: MultiValue) -> mlua::Result<()> {
    if args.len() != 1 {
        return Err(failure("redis.setresp() requires one argument."));
    }
    match number(lua, &args) {
        Some(version @ (2 | 3)) => ask(|host| host.set_resp3(version == 3)),
        _ => Err(failure("RESP version must be 2 or 3.")),
    }
}

fn set_repl(lua: &Lua, args: MultiValue) -> mlua::Result<()> {
    if args.len() != 1 {
        return Err(failure("redis.set_repl() requires two arguments."));
    }
    let Some(wanted @ 0..=3) = number(lua, &args) else {
        return Err(failure(
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ));
    };
    match ask(|host| host.set_repl(wanted as u8))? {
        Some(refused) => Err(failure(refused)),
        None => Ok(()),
    }
}
