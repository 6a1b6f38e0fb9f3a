//! The memory limit of a Lua state, and when its garbage is collected.

use super::Engine;
use crate::lua::bulk;

/// An incremental collection runs after this many scripts, unless the state is small enough for
/// Lua's own pace, which lets memory double between collections.
const RUNS_PER_COLLECTION: u32 = 50;
const SMALL_STATE_BYTES: usize = 4 * 1024 * 1024;

/// The size of an incremental collection. One step covers about 2 kB.
const COLLECTION_STEPS: usize = 50;

impl Engine {
    /// Bytes that the state holds.
    pub(crate) fn used_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Sets the memory that the state may hold.
    pub(crate) fn limit_memory(&self, bytes: usize) {
        self.lua.set_app_data(bulk::BytesMax(bytes));
        if let Err(error) = self.lua.set_memory_limit(bytes) {
            tracing::warn!("failed to set the memory limit of Lua: {error}");
        }
    }

    /// Calls `work` with a limit that lets the state grow by `budget` bytes at most.
    #[inline]
    pub(crate) fn within<R>(&self, budget: usize, work: impl FnOnce() -> R) -> R {
        let configured = bulk::bytes_max(&self.lua);
        let allowed = budget.saturating_add(self.used_bytes());
        if allowed >= configured {
            return work();
        }
        self.limit_memory(allowed);
        let result = work();
        self.limit_memory(configured);
        result
    }

    /// Like [`Self::within`], for work whose memory is no part of [`Self::grown_bytes`].
    pub(crate) fn loading<R>(&self, budget: usize, load: impl FnOnce() -> R) -> R {
        let grown = self.grown_bytes();
        let loaded = self.within(budget, load);
        self.loaded_bytes.set(self.used_bytes().saturating_sub(grown));
        loaded
    }

    /// What runs have added to the state, with their garbage.
    pub(crate) fn grown_bytes(&self) -> usize {
        let used = self.used_bytes();
        self.loaded_bytes.update(|loaded| loaded.min(used));
        used - self.loaded_bytes.get()
    }

    /// Runs a full garbage collection. Call it between runs.
    pub(crate) fn collect(&self) -> mlua::Result<()> {
        self.lua.gc_collect()?;
        self.collected_bytes.set(self.used_bytes());
        Ok(())
    }

    /// Whether the state's size has changed notably since [`Self::collect`].
    pub(crate) fn may_have_garbage(&self) -> bool {
        self.used_bytes().abs_diff(self.collected_bytes.get()) > self.collected_bytes.get() / 8
    }

    /// Collects the garbage of small scripts periodically, not only when memory has doubled.
    pub(super) fn collect_a_part(&self) -> mlua::Result<()> {
        self.runs.set(self.runs.get().wrapping_add(1));
        if self.runs.get().is_multiple_of(RUNS_PER_COLLECTION)
            && self.lua.used_memory() > SMALL_STATE_BYTES
        {
            for _ in 0..COLLECTION_STEPS {
                if self.lua.gc_step()? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Collects a large script's garbage. Lua would wait until memory has doubled, and hit the
    /// limit first, so the next script would have no memory.
    pub(super) fn give_back(&self) -> mlua::Result<()> {
        let (held, limit) = (self.lua.used_memory(), bulk::bytes_max(&self.lua));
        if held > limit / 4 && held > self.kept_bytes.get() + limit / 16 {
            self.lua.gc_collect()?;
            self.kept_bytes.set(self.lua.used_memory());
        }
        Ok(())
    }
}
