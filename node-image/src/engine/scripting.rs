//! Lua scripts: the runtime, the script cache, and the running script.
//!
//! ```text
//!   EVAL body --digest--> cache --function--> session --redis.call--> dispatch::from_script
//!        `------------- recent -------------^
//! ```
//!
//! Scripts from SCRIPT LOAD stay until SCRIPT FLUSH. A script seen only in EVAL stays while it is
//! among the [`EVALUATED_MAX`] most recently used, because clients that embed arguments send a new
//! script with every request. Lua holds the compiled functions (`lua/runtime.rs`).
//!
//! A script runs to completion in its client's turn. Nothing else runs meanwhile, except for the
//! BUSY replies once it has run too long. The effects of its commands are logged, never the script,
//! so replicas and files need no script support. Replicas get the loaded scripts only to have them
//! after a failover (`sharing.rs`).

pub(crate) mod budget;
pub mod functions;
mod recent;
pub(crate) mod session;
pub(crate) mod sharing;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use holdfast_wire::resp::ReplyBuf;

use crate::base::buffer_budget::allowance;
use crate::config::{Config, Name};
use crate::lua::api::sha1_hex;
use crate::lua::runtime::Engine;
use crate::lua::shebang::{self, ScriptFlags};
use crate::messages::reply::CommandError;
use recent::Recent;
use session::Program;

/// A script that has been compiled.
pub(crate) struct Script {
    /// Its digest.
    pub sha: Rc<str>,
    /// The flags from its shebang line.
    pub flags: ScriptFlags,
    /// Its text.
    pub text: Box<[u8]>,
    /// What compiling it has added to the Lua state.
    compiled_bytes: usize,
    /// When it was last used.
    used: Cell<u64>,
    /// SCRIPT LOAD has named it.
    is_loaded: Cell<bool>,
}

impl Script {
    fn bytes(&self) -> usize {
        self.text.len() + 2 * self.sha.len() + 64
    }

    /// Its size for eviction. Usual code compiles to less than four times its text, but not all.
    fn weight(&self) -> usize {
        self.bytes().max(self.compiled_bytes / 4)
    }
}

/// Maximum number of scripts cached only by EVAL. The least recently used one is evicted.
const EVALUATED_MAX: usize = 500;

/// The state of the running script.
#[derive(Debug, Clone)]
pub struct Running {
    /// Its digest, or the function's name.
    pub name: Rc<str>,
    /// It was called by FCALL.
    pub is_function: bool,
    /// The request that called it. Filled in once the script is busy.
    pub request: Vec<Vec<u8>>,
    /// When it began.
    pub began: Instant,
    /// It has run a command that may write, so it cannot be killed.
    pub wrote: bool,
    /// It has run too long, and other clients get BUSY.
    pub is_busy: bool,
    /// A client has asked to kill it.
    pub is_killed: bool,
}

impl Running {
    /// Returns the BUSY error for other clients.
    pub(crate) fn busy_error(&self) -> CommandError {
        CommandError::new(if self.is_function {
            "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN \
             NOSAVE."
        } else {
            "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
        })
    }
}

/// Gets the database, the arguments and the reply of each command that a script has called. It may
/// replace the reply.
pub type CallObserver = Box<dyn FnMut(usize, &[&[u8]], &mut ReplyBuf)>;

/// The command thread's scripting state.
#[derive(Default)]
pub struct Scripts {
    pub(crate) engine: Option<Rc<Engine>>,
    /// What TIME has told the running script. Time stands still in a script.
    pub(crate) time_us: Option<u64>,
    /// How many scripts were evicted.
    pub(crate) evicted: u64,
    sharing: sharing::Sharing,
    cached_bytes: usize,
    cache: BTreeMap<Rc<str>, Rc<Script>>,
    /// Scripts cached only by EVAL, which can be evicted.
    evaluated: Vec<Rc<Script>>,
    recent: Recent,
    uses: u64,
    /// The running script.
    pub running: Option<Running>,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS: scripts may run commands that are normally denied to them.
    pub runs_denied_commands: bool,
    /// Set by the backup agent, which runs the scripts of an import's source on some of its keys.
    pub observer: Option<CallObserver>,
}

impl Scripts {
    /// The Lua state for EVAL, made when it is first needed.
    fn engine(&mut self, config: &Config) -> Result<Rc<Engine>, CommandError> {
        if let Some(engine) = &self.engine {
            return Ok(Rc::clone(engine));
        }
        let engine = Rc::new(new_engine(config, false)?);
        self.engine = Some(Rc::clone(&engine));
        Ok(engine)
    }

    /// True if a script with this digest (case-insensitive) is cached.
    pub(crate) fn knows(&self, sha: &[u8]) -> bool {
        std::str::from_utf8(sha)
            .is_ok_and(|sha| self.cache.contains_key(&*sha.to_ascii_lowercase()))
    }

    fn known(&self, sha: &[u8]) -> Option<&Rc<Script>> {
        let sha = std::str::from_utf8(sha).ok()?.to_ascii_lowercase();
        self.cache.get(&*sha)
    }

    /// Returns the flags of the script with this digest.
    pub(crate) fn flags(&self, sha: &[u8]) -> Option<ScriptFlags> {
        self.known(sha).map(|script| script.flags)
    }

    /// The text of the script of that digest.
    pub(crate) fn text(&self, sha: &[u8]) -> Option<&[u8]> {
        self.known(sha).map(|script| &*script.text)
    }

    /// Looks up a script by its digest (case-insensitive) and prepares it to run.
    pub(crate) fn find(&mut self, sha: &[u8]) -> Result<Option<Rc<Program>>, CommandError> {
        self.uses += 1;
        if let Some(program) = self.recent.of_digest(sha, self.uses) {
            return Ok(Some(program));
        }
        let script = self.known(sha).cloned();
        script.map(|script| self.ready(&script)).transpose()
    }

    /// Prepares the script with this body to run, compiling it unless it is cached.
    pub(crate) fn evaluate(
        &mut self,
        config: &Config,
        body: &[u8],
    ) -> Result<Rc<Program>, CommandError> {
        self.uses += 1;
        if let Some(program) = self.recent.of_body(body, self.uses) {
            return Ok(program);
        }
        let sha = sha1_hex(body);
        let program = match self.find(sha.as_bytes())? {
            Some(program) => program,
            None => {
                let script = self.compile(config, sha, body)?;
                self.evaluated.push(Rc::clone(&script));
                self.make_room(config)?;
                self.ready(&script)?
            }
        };
        self.recent.keep_body(&program, body);
        Ok(program)
    }

    /// SCRIPT LOAD: caches a script until SCRIPT FLUSH, compiling it if necessary. Returns its
    /// digest.
    pub(crate) fn load(&mut self, config: &Config, body: &[u8]) -> Result<Rc<str>, CommandError> {
        let sha = sha1_hex(body);
        let script = match self.cache.get(&*sha) {
            Some(script) => Rc::clone(script),
            None => self.compile(config, sha, body)?,
        };
        if self.sharing.add(&script) {
            self.evaluated.retain(|evaluated| !Rc::ptr_eq(evaluated, &script));
        }
        Ok(Rc::clone(&script.sha))
    }

    /// A known script, ready to be called.
    fn ready(&mut self, script: &Rc<Script>) -> Result<Rc<Program>, CommandError> {
        let failed = |text: &dyn std::fmt::Display| {
            CommandError::text(format!("ERR failed to find the script: {text}"))
        };
        let engine = Rc::clone(
            self.engine.as_ref().ok_or_else(|| failed(&"the Lua runtime is unavailable"))?,
        );
        let function = engine.kept(&script.sha).map_err(|error| failed(&error))?;
        let (name, flags) = (Rc::clone(&script.sha), script.flags);
        let program = Rc::new(Program { engine, function, name, flags, is_function: false });
        script.used.set(self.uses);
        self.recent.keep(Rc::clone(script), Rc::clone(&program));
        Ok(program)
    }

    /// Evicts the least recently used EVAL scripts while they are too many or too large.
    fn make_room(&mut self, config: &Config) -> Result<(), CommandError> {
        let bytes_max = allowance(config.size(Name::Maxmemory), usize::MAX) / 2;
        let mut bytes: usize = self.evaluated.iter().map(|script| script.weight()).sum();
        while self.evaluated.len() > if bytes > bytes_max { 1 } else { EVALUATED_MAX } {
            let all = self.evaluated.iter().enumerate();
            let Some((oldest, _)) = all.min_by_key(|(_, script)| script.used.get()) else { break };
            let oldest = self.evaluated.swap_remove(oldest);
            self.cache.remove(&oldest.sha);
            self.cached_bytes -= oldest.bytes();
            bytes -= oldest.weight();
            self.recent.forget(&oldest);
            self.evicted += 1;
            if let Some(engine) = &self.engine {
                engine
                    .forget(&oldest.sha)
                    .map_err(|error| CommandError::text(format!("ERR {error}")))?;
            }
        }
        Ok(())
    }

    fn compile(
        &mut self,
        config: &Config,
        sha: String,
        body: &[u8],
    ) -> Result<Rc<Script>, CommandError> {
        let head = shebang::of_script(body)?;
        let engine = self.engine(config)?;
        let before = engine.used_bytes();
        engine.keep(&sha, body.get(head.skip..).unwrap_or_default()).map_err(|text| {
            CommandError::text(format!("ERR Error compiling script (new function): {text}"))
        })?;
        let (sha, used) = (Rc::from(sha), Cell::new(self.uses));
        let script = Rc::new(Script {
            sha,
            flags: head.flags,
            text: body.into(),
            compiled_bytes: engine.used_bytes().saturating_sub(before),
            used,
            is_loaded: Cell::new(false),
        });
        self.cached_bytes += script.bytes();
        self.cache.insert(Rc::clone(&script.sha), Rc::clone(&script));
        Ok(script)
    }

    /// Removes all scripts and discards their Lua state.
    pub(crate) fn flush(&mut self) {
        self.cache.clear();
        self.cached_bytes = 0;
        self.sharing.flush();
        self.evaluated.clear();
        self.recent = Recent::default();
        self.engine = None;
    }

    /// Number of known scripts.
    pub(crate) fn len(&self) -> usize {
        self.cache.len()
    }

    /// Bytes of known scripts.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Bytes that Lua holds.
    pub(crate) fn lua_bytes(&self) -> usize {
        self.engine.as_ref().map_or(0, |engine| engine.used_bytes())
    }

    /// Runs a full Lua garbage collection.
    pub(crate) fn collect_garbage(&self) {
        if let Some(engine) = &self.engine
            && let Err(error) = engine.lua().gc_collect()
        {
            tracing::warn!("Lua garbage collection for scripts failed: {error}");
        }
    }

    /// Returns the BUSY error if the running script has exceeded its time limit.
    pub(crate) fn busy_error(&self) -> Option<CommandError> {
        self.running.as_ref().filter(|running| running.is_busy).map(Running::busy_error)
    }

    /// Asks the running script or function to stop. Fails if it has already written.
    pub(crate) fn kill(&mut self, function: bool) -> Result<(), CommandError> {
        let Some(running) = &mut self.running else {
            return Err(CommandError::new("NOTBUSY No scripts in execution right now."));
        };
        if running.wrote {
            return Err(CommandError::new(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. \
                 You can either wait the script termination or kill the server in a hard way using \
                 the SHUTDOWN NOSAVE command.",
            ));
        }
        if running.is_function != function {
            return Err(running.busy_error());
        }
        running.is_killed = true;
        Ok(())
    }

    /// The running script has run a command that may write.
    pub(crate) fn note_write(&mut self) {
        if let Some(running) = &mut self.running {
            running.wrote = true;
        }
    }
}

/// A Lua state for scripts, or for functions.
pub(crate) fn new_engine(config: &Config, functions: bool) -> Result<Engine, CommandError> {
    let mut seed = [0; 4];
    let failed = |error: String| CommandError::text(format!("ERR failed to start Lua: {error}"));
    getrandom::fill(&mut seed).map_err(|error| failed(error.to_string()))?;
    let deprecated = config.yes(Name::LuaEnableDeprecatedApi);
    Engine::new(u32::from_le_bytes(seed), deprecated, functions)
        .inspect(|engine| engine.limit_memory(config.size(Name::HoldfastLuaMemoryLimit)))
        .map_err(|error| failed(error.to_string()))
}
