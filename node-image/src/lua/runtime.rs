//! One Lua state: its sandbox and its time checks. `runtime/memory.rs` has its memory limit.
//!
//! The state has Lua's safe libraries, ours (`libraries/`), and `prelude.lua`, which gives scripts
//! only read-only proxies. Access to the data is lent for one script at a time ([`super::host`]).
//!
//! **The hook.** Lua calls a hook after a fixed number of instructions. It checks the clock, and
//! lets the host serve other clients when that is due. Once a script is killed, the hook fails on
//! every instruction, so that `pcall` cannot catch it. A script that exceeds its instruction limit
//! ends the same way. Instructions are counted per coroutine, so the limit is accurate to one hook
//! interval.

mod memory;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::{
    Function, HookTriggers, Lua, LuaOptions, LuaString, MultiValue, StdLib, Table, Value, VmState,
};

use super::debugger::Debugger;
use super::host::{self, Host};
use super::registration::{self, Registered};
use super::{api, bulk, libraries};
use crate::messages::reply::CommandError;

/// Memory that scripts may hold, all together, unless `holdfast-lua-memory-limit` is set.
pub(crate) const LUA_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Instructions between two clock checks: usually far below a millisecond. But one instruction may
/// concatenate or compare strings of many megabytes.
const INSTRUCTIONS_PER_CHECK: u32 = 2_000;

/// Instructions between two clock checks, once the instructions have proved slow.
const SLOW_INSTRUCTIONS_PER_CHECK: u32 = 10;

/// A longer gap between two clock checks marks the instructions as slow.
const SLOW_AFTER: Duration = Duration::from_millis(100);

/// How often the host is polled while a script runs.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(10);

const NOT_REGISTERED: &str = "Error registering functions: ";

/// The host while a library registers its functions. The first poll aborts the library.
struct Deadline;

impl Host for Deadline {
    fn tick(&mut self) -> bool {
        true
    }
}

/// Tracks when to check on the running script, and whether it must stop.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// When the host is next polled.
    check_at: Cell<Option<Instant>>,
    /// When the clock was last checked.
    checked_at: Cell<Option<Instant>>,
    /// The hook fires more often than usual.
    is_close: Cell<bool>,
    /// Instructions that the script may still run; `None`: any number.
    left: Cell<Option<u64>>,
    /// The script must stop.
    killed: Cell<bool>,
    /// Where the script was when it was stopped.
    killed_at: RefCell<Option<Place>>,
    /// Called before each line.
    debugger: RefCell<Option<Rc<Debugger>>>,
}

/// A line of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    /// The name of the script's text, with its `@`.
    pub source: String,
    /// From 1.
    pub line: usize,
}

/// How a script ended.
pub(crate) enum Ended {
    /// With this value.
    Well(Value),
    /// With a table: `err`, and `source` and `line` when they are known.
    Failed(Value),
    /// It was killed.
    Killed(Option<Place>),
    /// It reached its instruction limit.
    Exhausted(Option<Place>),
}

/// A Lua state with the complete environment for scripts.
pub(crate) struct Engine {
    lua: Lua,
    /// See [`Watch`].
    pub watch: Rc<Watch>,
    stand_in: Table,
    invoke: Function,
    /// Switches the visible API between that for registering functions and that for running them.
    show: Function,
    /// Compiled scripts by digest, and library functions by number. They are stored in a Lua table,
    /// because the host can hold only a few thousand references and there may be many more scripts.
    kept: Table,
    runs: Cell<u32>,
    /// The memory in use after the last full collection.
    kept_bytes: Cell<usize>,
    /// What the libraries took when they were loaded.
    loaded_bytes: Cell<usize>,
    /// What the last [`Self::collect`] has left.
    collected_bytes: Cell<usize>,
    /// Functions that were registered so far; the next one is kept under this number.
    registered: Cell<u64>,
}

impl Engine {
    /// A new state for scripts or for functions. `seed` seeds `math.random`. `deprecated` adds the
    /// API that the directive `lua-enable-deprecated-api` enables.
    pub(crate) fn new(seed: u32, deprecated: bool, functions: bool) -> mlua::Result<Self> {
        let own = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(own, LuaOptions::default())?;
        lua.set_memory_limit(LUA_BYTES_MAX)?;
        let host = lua.create_table()?;
        let libraries = lua.create_table()?;
        libraries.set("redis", api::table(&lua, functions)?)?;
        if functions {
            host.set("registration", registration::table(&lua)?)?;
            host.set("server_registration", registration::server_table(&lua)?)?;
        }
        libraries.set("os", api::os_table(&lua)?)?;
        libraries::add(&lua, &libraries)?;
        host.set("libraries", libraries)?;
        host.set("text", libraries::text(&lua)?)?;
        host.set("look", lua.create_function(|lua, ()| look(lua))?)?;
        host.set("unwrap", lua.create_function(api::unwrap)?)?;
        libraries::random::install(&lua, &lua.globals().get("math")?, seed)?;
        host.set("compile", lua.create_function(compile_for_lua)?)?;
        host.set("describe", lua.create_function(describe)?)?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        let made: Table = prelude.call((host, deprecated))?;
        lua.gc_collect()?;
        let watch = Rc::new(Watch::default());
        lua.set_app_data(Rc::clone(&watch));
        if deprecated {
            lua.set_app_data(bulk::HasFinalizers);
        }
        set_hook(&lua, &watch, INSTRUCTIONS_PER_CHECK)?;
        Ok(Engine {
            watch,
            stand_in: made.get("stand_in")?,
            invoke: made.get("invoke")?,
            show: made.get("show")?,
            kept: lua.create_table()?,
            runs: Cell::new(0),
            kept_bytes: Cell::new(0),
            loaded_bytes: Cell::new(0),
            collected_bytes: Cell::new(0),
            registered: Cell::new(0),
            lua,
        })
    }

    /// The state itself.
    pub(crate) fn lua(&self) -> &Lua {
        &self.lua
    }

    /// Debugs the next script, which has this source. `None` ends debugging.
    pub(crate) fn debug(&self, source: Option<&[u8]>) -> mlua::Result<Option<Rc<Debugger>>> {
        let debugger = source.map(|source| Rc::new(Debugger::new(source, self.stand_in.clone())));
        self.watch.debugger.replace(debugger.clone());
        set_hook(&self.lua, &self.watch, INSTRUCTIONS_PER_CHECK).map(|()| debugger)
    }

    /// Compiles source text and stores the function under a digest. Bytecode is rejected. The error
    /// is the compiler's message.
    pub(crate) fn keep(&self, sha: &str, source: &[u8]) -> Result<(), String> {
        let function = compile(&self.lua, source, "@user_script", self.stand_in.clone())?;
        self.kept.raw_set(sha, function).map_err(|error| error.to_string())
    }

    /// The function that is kept under a digest.
    pub(crate) fn kept(&self, sha: &str) -> mlua::Result<Function> {
        self.kept.raw_get(sha)
    }

    /// Drops the function that is stored under a digest.
    pub(crate) fn forget(&self, sha: &str) -> mlua::Result<()> {
        self.kept.raw_set(sha, Value::Nil)
    }

    /// Runs a library's source and returns the functions that it registered, each stored under its
    /// `kept` key. After an error, none of them remains.
    /// Their names and descriptions may take `budget` bytes.
    pub(crate) fn load_library(
        &self,
        source: &[u8],
        limit: Duration,
        budget: usize,
    ) -> Result<Vec<Registered>, CommandError> {
        let error = |what: &str, text: &str| CommandError::text(format!("ERR {what}{text}"));
        let code = compile(&self.lua, source, "@user_function", self.stand_in.clone())
            .map_err(|text| error("Error compiling function: ", &text))?;
        registration::begin(&self.lua, &self.kept, self.registered.get(), budget);
        let ended = self.register(&code, limit);
        let (registered, next) = registration::end(&self.lua);
        self.registered.set(next);
        let failed = match ended {
            Ok(Ended::Well(_)) if registered.is_empty() => "No functions registered".to_owned(),
            Ok(Ended::Well(_)) => return Ok(registered),
            Ok(Ended::Killed(_) | Ended::Exhausted(_)) => {
                format!("{NOT_REGISTERED}ERR FUNCTION LOAD timeout")
            }
            Ok(Ended::Failed(value)) => format!("{NOT_REGISTERED}{}", api::value_text(&value)),
            Err(other) => format!("{NOT_REGISTERED}ERR {}", api::error_text(&other)),
        };
        for function in registered {
            self.forget(&function.kept).map_err(|other| error("", &other.to_string()))?;
        }
        // The library may have filled the memory, and no script may run for a long time.
        self.lua.gc_collect().map_err(|other| error("", &other.to_string()))?;
        Err(error("", &failed))
    }

    fn register(&self, code: &Function, limit: Duration) -> mlua::Result<Ended> {
        self.show.call::<()>(true)?;
        let due = Instant::now() + limit;
        let ended = self.invoke(&mut Deadline, code, Arguments::None, due);
        self.show.call::<()>(false)?;
        ended
    }

    /// Lists of the keys and of the other arguments.
    pub(crate) fn lists(&self, keys: &[&[u8]], argv: &[&[u8]]) -> mlua::Result<(Table, Table)> {
        let list = |args: &[&[u8]]| {
            self.lua.create_sequence_from(args.iter().map(|arg| LuaString::wrap(*arg)))
        };
        let bytes: usize = keys.iter().chain(argv).map(|arg| arg.len() + 64).sum();
        bulk::create(&self.lua, bytes, || Ok((list(keys)?, list(argv)?)))
    }

    /// Calls a function with the host available. The host is polled from `check_at` on.
    pub(crate) fn invoke(
        &self,
        host: &mut (dyn Host + '_),
        function: &Function,
        arguments: Arguments,
        check_at: Instant,
    ) -> mlua::Result<Ended> {
        let (keys, argv, are_global) = match arguments {
            Arguments::None => (None, None, false),
            Arguments::Given(keys, argv) => (Some(keys), Some(argv), false),
            Arguments::Global(keys, argv) => (Some(keys), Some(argv), true),
        };
        self.watch.killed.set(false);
        self.watch.left.set(host.instructions_max());
        self.watch.check_at.set(Some(check_at));
        self.watch.checked_at.set(None);
        let result = host::lend(host, || {
            self.invoke.call::<(bool, Value)>((function, keys, argv, are_global))
        });
        self.watch.check_at.set(None);
        let killed = self.watch.killed.replace(false);
        let is_exhausted = self.watch.left.take() == Some(0);
        if self.watch.is_close.replace(false) {
            set_hook(&self.lua, &self.watch, INSTRUCTIONS_PER_CHECK)?;
        }
        self.collect_a_part()?;
        self.give_back()?;
        match result {
            _ if is_exhausted => Ok(Ended::Exhausted(self.watch.killed_at.take())),
            _ if killed => Ok(Ended::Killed(self.watch.killed_at.take())),
            Ok((true, value)) => Ok(Ended::Well(value)),
            Ok((false, error)) => Ok(Ended::Failed(error)),
            Err(error) => Err(error),
        }
    }
}

/// How a function gets its keys and its other arguments.
pub(crate) enum Arguments {
    /// It has none.
    None,
    /// As arguments.
    Given(Table, Table),
    /// As the globals `KEYS` and `ARGV`.
    Global(Table, Table),
}

/// Checks the clock. For host functions that run long.
pub(crate) fn look(lua: &Lua) -> mlua::Result<()> {
    let watch = lua.app_data_ref::<Rc<Watch>>().map(|watch| Rc::clone(&watch));
    watch.map_or(Ok(()), |watch| watch.check_limits(lua))
}

/// The debugger of the script that runs.
pub(super) fn debugger(lua: &Lua) -> Option<Rc<Debugger>> {
    lua.app_data_ref::<Rc<Watch>>()?.debugger.borrow().clone()
}

impl Watch {
    /// Accounts for `instructions` executed instructions.
    fn count(self: &Rc<Self>, lua: &Lua, instructions: u32) -> mlua::Result<()> {
        if !self.killed.get()
            && let Some(left) = self.left.get()
        {
            let left = left.saturating_sub(u64::from(instructions));
            self.left.set(Some(left));
            if left == 0 {
                return self.end(lua);
            }
        }
        self.check_limits(lua)
    }

    fn check_limits(self: &Rc<Self>, lua: &Lua) -> mlua::Result<()> {
        if self.killed.get() {
            return Err(mlua::Error::runtime("the script was terminated"));
        }
        let now = Instant::now();
        let before = self.checked_at.replace(Some(now));
        if before.is_some_and(|before| now - before > SLOW_AFTER) && !self.is_close.replace(true) {
            set_hook(lua, self, SLOW_INSTRUCTIONS_PER_CHECK)?;
        }
        if self.check_at.get().is_none_or(|due| now < due) {
            return Ok(());
        }
        // The host is busy with a call. The next check polls it.
        let Some(is_to_end) = host::ask(|host| host.tick()) else { return Ok(()) };
        let now = Instant::now();
        self.checked_at.set(Some(now));
        self.check_at.set(Some(now + LOOK_EVERY));
        if is_to_end { self.end(lua) } else { Ok(()) }
    }

    /// From now on each instruction fails.
    fn end(self: &Rc<Self>, lua: &Lua) -> mlua::Result<()> {
        self.killed.set(true);
        self.killed_at.replace(location_in_script(lua, 0));
        self.is_close.set(true);
        set_hook(lua, self, 1)?;
        Err(mlua::Error::runtime("the script was terminated"))
    }
}

fn set_hook(lua: &Lua, watch: &Rc<Watch>, every: u32) -> mlua::Result<()> {
    let watch = Rc::clone(watch);
    let mut triggers = HookTriggers::new().every_nth_instruction(every);
    triggers.every_line = watch.debugger.borrow().is_some() && !watch.killed.get();
    lua.set_global_hook(triggers, move |lua, frame| {
        if frame.event() != mlua::debug::DebugEvent::Line {
            watch.count(lua, every)?;
        } else if let Some((debugger, line)) = debugger(lua).zip(frame.current_line())
            && frame.source().source.as_deref() == Some("@user_script")
            && debugger.at_line(lua, line)
        {
            watch.end(lua)?;
        }
        Ok(VmState::Continue)
    })
}

pub(super) fn compile(
    lua: &Lua,
    source: &[u8],
    name: &str,
    env: Table,
) -> Result<Function, String> {
    let chunk = lua.load(source).set_mode(mlua::chunk::ChunkMode::Text).set_environment(env);
    let name = name.replace('\0', " ");
    chunk.set_name(name).into_function().map_err(|error| match error {
        mlua::Error::SyntaxError { message, .. } => message,
        other => other.to_string(),
    })
}

fn compile_for_lua(
    lua: &Lua,
    (source, name, env): (LuaString, LuaString, Table),
) -> mlua::Result<(Value, Value)> {
    match compile(lua, &source.as_bytes(), &api::message(&name.as_bytes()), env) {
        Ok(function) => Ok((Value::Function(function), Value::Nil)),
        Err(text) => Ok((Value::Nil, Value::String(lua.create_string(text)?))),
    }
}

/// The running script's current line, searching the stack upwards from level `from`.
pub(super) fn location_in_script(lua: &Lua, from: usize) -> Option<Place> {
    const FRAMES_MAX: usize = 16;
    for level in from..from + FRAMES_MAX {
        let found = lua.inspect_stack(level, |frame| {
            let source = frame.source();
            let name = source.source.map_or_default(|name| name.into_owned());
            let in_script = source.what != "C" && name != "=prelude" && name != "=?";
            if in_script { Some(Place { source: name, line: frame.current_line()? }) } else { None }
        })?;
        if found.is_some() {
            return found;
        }
    }
    None
}

/// The text of an error value, and the script's line in which it was raised.
fn describe(
    lua: &Lua,
    args: MultiValue,
) -> mlua::Result<(LuaString, Option<String>, Option<usize>)> {
    let value = args.front().cloned().unwrap_or(Value::Nil);
    let location = location_in_script(lua, 1).map(|location| (location.source, location.line));
    let text = match &value {
        Value::Table(_) => lua.create_string("unknown error")?,
        other => match lua.coerce_string(other.clone())? {
            Some(text) => text,
            None => lua.create_string(other.type_name())?,
        },
    };
    let (source, line) = location.unzip();
    Ok((text, source, line))
}
