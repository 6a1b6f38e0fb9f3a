//! Function libraries (FUNCTION LOAD), and the index of their functions.
//!
//! ```text
//!   source --first line--> name     --Lua--> functions     --no conflicts--> stored
//! ```
//!
//! Libraries are data, like keys. Their sources are in snapshots and in the effect log, and are
//! compiled wherever they are read. They have their own Lua state, so SCRIPT FLUSH does not affect
//! them.
//!
//! **Loading is atomic.** New libraries first run next to the existing ones, and are installed only
//! if all of them register functions whose names are free. A failure changes nothing.

pub(crate) mod header;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::config::Config;
use crate::engine::dispatch::context::Origin;
use crate::engine::scripting;
use crate::engine::scripting::budget::KEPT_BYTES_MAX;
use crate::lua::registration::Registered;
use crate::lua::runtime::Engine;
use crate::lua::shebang::ScriptFlags;
use crate::messages::migration::Libraries;
use crate::messages::reply::CommandError;

/// The name in the first line of a library. `None` if that line is invalid.
pub fn library_name(source: &[u8]) -> Option<String> {
    header::of_library(source).ok().map(|head| head.name)
}

/// How a load treats the existing libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existing {
    /// All existing libraries are removed first.
    Flush,
    /// Existing libraries stay, and a duplicate name is an error.
    Keep,
    /// A new library replaces an existing one with the same name.
    Replace,
}

/// A library.
pub(crate) struct Library {
    /// Its source; shared with the snapshots that are being written.
    pub source: Arc<[u8]>,
    /// Its functions, by name.
    pub functions: BTreeMap<String, Function>,
}

impl Library {
    fn bytes(&self, name: &str) -> usize {
        let of_function = |(name, function): (&String, &Function)| {
            2 * name.len() + function.description.as_ref().map_or(0, Vec::len) + 128
        };
        name.len() + self.source.len() + self.functions.iter().map(of_function).sum::<usize>() + 128
    }
}

/// A function of a library.
pub(crate) struct Function {
    /// Its description.
    pub description: Option<Vec<u8>>,
    /// Its declared flags.
    pub flags: ScriptFlags,
    /// The key under which the Lua state stores its code.
    pub kept: String,
}

/// A function that is to be called.
pub(crate) struct Found {
    /// Its name as it was registered.
    pub name: String,
    /// Its flags.
    pub flags: ScriptFlags,
    /// The Lua state that holds it.
    pub engine: Rc<Engine>,
    /// Its code.
    pub code: mlua::Function,
}

/// All libraries.
#[derive(Default)]
pub struct Functions {
    pub(crate) engine: Option<Rc<Engine>>,
    cached_bytes: usize,
    libraries: BTreeMap<String, Library>,
    /// Library and exact name of each function, by lowercase name, since calls ignore case.
    names: BTreeMap<String, (Rc<str>, String)>,
}

/// How long a library may take to register its functions.
const LOAD_TIME: Duration = Duration::from_millis(500);

/// Time limit for all libraries of a client's payload, and for each library from a primary or a
/// file. Such a library has already loaded once, possibly on a faster host.
const RESTORE_TIME: Duration = Duration::from_secs(10);

impl Functions {
    /// Updates a copy of the libraries' code; true if it changed. Compares pointers only.
    pub(crate) fn refresh_copy(&self, Libraries(copy): &mut Libraries) -> bool {
        let now = self.libraries();
        let mut pairs = copy.values().zip(now.values());
        if copy.len() == now.len() && pairs.all(|(old, new)| Arc::ptr_eq(old, &new.source)) {
            return false;
        }
        *copy = now.iter().map(|(name, new)| (name.clone(), Arc::clone(&new.source))).collect();
        true
    }

    /// Loads the libraries from a primary's snapshot into a new, separate set.
    pub(crate) fn received(config: &Config, sources: &[Vec<u8>]) -> Result<Self, String> {
        let mut functions = Functions::default();
        functions.put(config, sources, Existing::Keep, Origin::Primary, usize::MAX).map_err(
            |error| {
                format!("failed to load a function library from the primary: {}", error.as_str())
            },
        )?;
        Ok(functions)
    }

    /// The libraries by name.
    pub(crate) fn libraries(&self) -> &BTreeMap<String, Library> {
        &self.libraries
    }

    /// The sources, for a snapshot of this moment.
    pub fn sources(&self) -> Vec<Arc<[u8]>> {
        self.libraries.values().map(|library| Arc::clone(&library.source)).collect()
    }

    /// Number of functions.
    pub(crate) fn len(&self) -> usize {
        self.libraries.values().map(|library| library.functions.len()).sum()
    }

    /// True when there is no library, and so no function.
    pub(crate) fn is_empty(&self) -> bool {
        self.libraries.is_empty()
    }

    /// Bytes that Lua holds.
    pub(crate) fn lua_bytes(&self) -> usize {
        self.engine.as_ref().map_or(0, |engine| engine.used_bytes())
    }

    /// Bytes of sources, names and descriptions.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Runs a full Lua garbage collection.
    pub(crate) fn collect_garbage(&self) {
        if let Some(engine) = &self.engine
            && let Err(error) = engine.collect()
        {
            tracing::warn!("Lua garbage collection for functions failed: {error}");
        }
    }

    fn named(&self, name: &[u8]) -> Option<(&String, &Function)> {
        let lower = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        let (library, name) = self.names.get(&lower)?;
        Some((name, self.libraries.get(&**library)?.functions.get(name)?))
    }

    /// The source of the library that has this function.
    pub(crate) fn source_of(&self, name: &[u8]) -> Option<&[u8]> {
        let (library, _) = self.names.get(&std::str::from_utf8(name).ok()?.to_ascii_lowercase())?;
        Some(&self.libraries.get(&**library)?.source)
    }

    /// Returns the flags of the function with this name.
    pub(crate) fn flags(&self, name: &[u8]) -> Option<ScriptFlags> {
        self.named(name).map(|(_, function)| function.flags)
    }

    /// Looks up a function by name (case-insensitive) in order to call it.
    pub(crate) fn find(&self, name: &[u8]) -> Result<Option<Found>, CommandError> {
        let (Some((name, function)), Some(engine)) = (self.named(name), &self.engine) else {
            return Ok(None);
        };
        let code = engine.kept(&function.kept).map_err(|error| {
            CommandError::text(format!("ERR failed to find the function: {error}"))
        })?;
        let engine = Rc::clone(engine);
        Ok(Some(Found { name: name.clone(), flags: function.flags, engine, code }))
    }

    /// Loads one library and returns its name. `budget` is that of [`Self::put`].
    pub(crate) fn load(
        &mut self,
        config: &Config,
        source: &[u8],
        replace: bool,
        origin: Origin,
        budget: usize,
    ) -> Result<String, CommandError> {
        let name = header::of_library(source)?.name;
        if !replace && self.libraries.contains_key(&name) {
            return Err(CommandError::text(format!("ERR Library '{name}' already exists")));
        }
        self.put(config, &[source], Existing::Replace, origin, budget)?;
        Ok(name)
    }

    /// For a library that failed to load: whether the cause is a library or function name in use.
    pub fn is_name_conflict(&self, config: &Config, source: &[u8]) -> bool {
        header::of_library(source).is_ok_and(|head| self.libraries.contains_key(&head.name))
            || Self::default().load(config, source, false, Origin::Load, usize::MAX).is_ok()
    }

    /// Loads several libraries atomically, if they take at most `budget` bytes in Lua, and as
    /// many outside it.
    pub(crate) fn put<S: AsRef<[u8]>>(
        &mut self,
        config: &Config,
        sources: &[S],
        existing: Existing,
        origin: Origin,
        budget: usize,
    ) -> Result<(), CommandError> {
        if existing == Existing::Flush {
            let mut fresh = Functions::default();
            fresh.put(config, sources, Existing::Keep, origin, budget)?;
            *self = fresh;
            return Ok(());
        }
        if sources.is_empty() {
            return Ok(());
        }
        let engine = self.engine(config)?;
        // Garbage that is collected during the load would count as kept from then on.
        if engine.grown_bytes() > 0 {
            self.collect_garbage();
        }
        let mut new = BTreeMap::new();
        let result = engine
            .loading(budget, || run_all(&engine, sources, origin, budget, &mut new))
            .and_then(|()| self.check(&new, existing == Existing::Replace));
        if let Err(error) = result {
            forget(&engine, new.values())?;
            self.collect_garbage();
            return Err(error);
        }
        // Remove all replaced libraries first: a function may move from one library to another.
        let gone: Vec<Library> = new.keys().filter_map(|name| self.remove(name)).collect();
        for (name, library) in new {
            let shared = Rc::from(name.as_str());
            for function in library.functions.keys() {
                let entry = (Rc::clone(&shared), function.clone());
                self.names.insert(function.to_ascii_lowercase(), entry);
            }
            self.cached_bytes += library.bytes(&name);
            self.libraries.insert(name, library);
        }
        forget(&engine, gone.iter())
    }

    /// Removes a library; false when there is none of that name.
    pub(crate) fn delete(&mut self, name: &str) -> Result<bool, CommandError> {
        let Some(library) = self.remove(name) else { return Ok(false) };
        if let Some(engine) = &self.engine {
            forget(engine, std::iter::once(&library))?;
            // Its memory counts against `maxmemory`, and no function may run for a long time.
            if engine.used_bytes() > KEPT_BYTES_MAX {
                self.collect_garbage();
            }
        }
        Ok(true)
    }

    fn engine(&mut self, config: &Config) -> Result<Rc<Engine>, CommandError> {
        if let Some(engine) = &self.engine {
            return Ok(Rc::clone(engine));
        }
        let engine = Rc::new(scripting::new_engine(config, true)?);
        self.engine = Some(Rc::clone(&engine));
        Ok(engine)
    }

    /// Checks the new libraries for name conflicts with each other and with those that would stay.
    fn check(&self, new: &BTreeMap<String, Library>, replace: bool) -> Result<(), CommandError> {
        let taken = |name: &String| self.libraries.contains_key(name);
        if let (false, Some(name)) = (replace, new.keys().find(|name| taken(name))) {
            return Err(CommandError::text(format!("ERR Library {name} already exists")));
        }
        let mut owners: BTreeMap<String, &String> = BTreeMap::new();
        for (library, Library { functions, .. }) in new {
            for name in functions.keys() {
                let lower = name.to_ascii_lowercase();
                let stays = self.names.get(&lower).is_some_and(|(of, _)| !new.contains_key(&**of));
                if stays || owners.insert(lower, library).is_some_and(|of| of != library) {
                    let text = format!("ERR Function {name} already exists");
                    return Err(CommandError::text(text));
                }
            }
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Option<Library> {
        let library = self.libraries.remove(name)?;
        self.cached_bytes -= library.bytes(name);
        for function in library.functions.keys() {
            self.names.remove(&function.to_ascii_lowercase());
        }
        Some(library)
    }
}

/// Runs the libraries' sources. Those that succeeded remain in `new` even if a later one fails.
fn run_all<S: AsRef<[u8]>>(
    engine: &Engine,
    sources: &[S],
    origin: Origin,
    mut budget: usize,
    new: &mut BTreeMap<String, Library>,
) -> Result<(), CommandError> {
    let began = Instant::now();
    for source in sources {
        let source = source.as_ref();
        let head = header::of_library(source)?;
        // A client's payload may hold any number of libraries, so bound the total. It can retry.
        let limit = match origin {
            Origin::Client => LOAD_TIME.min(RESTORE_TIME.saturating_sub(began.elapsed())),
            Origin::Primary | Origin::Load => RESTORE_TIME,
        };
        if new.contains_key(&head.name) {
            return Err(CommandError::text(format!("ERR Library '{}' already exists", head.name)));
        }
        let body = source.get(head.skip..).unwrap_or_default();
        let registered = engine.load_library(body, limit, budget)?;
        let functions =
            registered.into_iter().map(|Registered { name, description, flags, kept }| {
                (name, Function { description, flags, kept })
            });
        let library = Library { source: Arc::from(source), functions: functions.collect() };
        budget = budget.saturating_sub(library.bytes(&head.name) - source.len());
        new.insert(head.name, library);
    }
    Ok(())
}

fn forget<'a>(
    engine: &Engine,
    libraries: impl Iterator<Item = &'a Library>,
) -> Result<(), CommandError> {
    for function in libraries.flat_map(|library| library.functions.values()) {
        engine
            .forget(&function.kept)
            .map_err(|error| CommandError::text(format!("ERR {error}")))?;
    }
    Ok(())
}

impl std::fmt::Debug for Functions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.libraries.keys()).finish()
    }
}

#[cfg(test)]
mod tests;
