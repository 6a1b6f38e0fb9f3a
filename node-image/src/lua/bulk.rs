//! Creating many Lua values at once.
//!
//! With a memory limit in force, mlua creates each value in a protected call of its own, which
//! takes longer than creating it. The call only catches the limit's error, so the limit is lifted
//! for values that are known to fit.

use mlua::Lua;

use super::runtime::LUA_BYTES_MAX;

/// The most Lua memory that one byte of RESP, JSON or MessagePack decodes to: in MessagePack it can
/// be a table with its slot in an array that has just doubled.
const EXPANSION_MAX: usize = 128;

/// App data of a state in which scripts can set finalizers. Any allocation may run those, so the
/// limit always stays in force.
pub(super) struct HasFinalizers;

/// App data: the configured memory limit.
pub(super) struct BytesMax(pub(super) usize);

/// The memory limit of a state, also while it is lifted.
pub(super) fn bytes_max(lua: &Lua) -> usize {
    lua.app_data_ref::<BytesMax>().map_or(LUA_BYTES_MAX, |limit| limit.0)
}

/// Calls `make`, which allocates at most `bytes` in Lua and runs no Lua code.
pub(super) fn create<R>(
    lua: &Lua,
    bytes: usize,
    make: impl FnOnce() -> mlua::Result<R>,
) -> mlua::Result<R> {
    let fits = lua.used_memory().saturating_add(bytes) <= bytes_max(lua);
    if !fits || lua.app_data_ref::<HasFinalizers>().is_some() {
        return make();
    }
    let limit = lua.set_memory_limit(0)?;
    let made = make();
    lua.set_memory_limit(limit)?;
    made
}

/// [`create`] for the values that `encoded` decodes to.
pub(super) fn decode<R>(
    lua: &Lua,
    encoded: &[u8],
    make: impl FnOnce() -> mlua::Result<R>,
) -> mlua::Result<R> {
    create(lua, encoded.len().saturating_mul(EXPANSION_MAX), make)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_lifted_only_for_what_fits_and_returns_after_an_error() {
        let lua = Lua::new();
        let limit = lua.used_memory() + 100_000;
        lua.set_memory_limit(limit).unwrap();
        let large = || lua.create_string(vec![0; 200_000]);
        assert!(create(&lua, LUA_BYTES_MAX, large).is_err());
        assert!(create(&lua, 300_000, large).is_ok());
        assert!(create(&lua, 0, || Err::<(), _>(mlua::Error::runtime("no"))).is_err());
        assert_eq!(lua.set_memory_limit(limit).unwrap(), limit);
        lua.set_app_data(HasFinalizers);
        assert!(create(&lua, 300_000, || lua.create_string(vec![1; 200_000])).is_err());
    }
}
