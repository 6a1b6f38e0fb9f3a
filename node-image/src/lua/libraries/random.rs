//! `math.random` and `math.randomseed`, with the sequence that Redis and Valkey give for a seed.
//!
//! Lua's own use the C library's generator, which differs by platform and is shared by all states.
//! These use the recurrence of POSIX's `lrand48`.

use std::cell::Cell;
use std::rc::Rc;

use mlua::{Lua, MultiValue, Table};

use super::{int, located};

/// Replaces the two functions in the `math` table.
pub(crate) fn install(lua: &Lua, math: &Table, seed: u32) -> mlua::Result<()> {
    let state = Rc::new(Cell::new(seeded(seed)));
    let shared = Rc::clone(&state);
    let reseed = move |lua: &Lua, args: MultiValue| {
        shared.set(seeded(int(lua, &args, 1, "randomseed")?.cast_unsigned()));
        Ok(())
    };
    math.set("randomseed", lua.create_function(reseed)?)?;
    math.set("random", lua.create_function(move |lua, args| random(lua, &args, &state))?)
}

fn seeded(seed: u32) -> u64 {
    u64::from(seed) << 16 | 0x330e
}

fn random(lua: &Lua, args: &MultiValue, state: &Cell<u64>) -> mlua::Result<f64> {
    state.update(|old| old.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48));
    let fraction = f64::from((state.get() >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
    let (low, high) = match args.len() {
        0 => return Ok(fraction),
        1 => (1, int(lua, args, 1, "random")?),
        2 => (int(lua, args, 1, "random")?, int(lua, args, 2, "random")?),
        _ => return Err(located(lua, "wrong number of arguments")),
    };
    if low > high {
        let at = args.len();
        return Err(located(lua, &format!("bad argument #{at} to 'random' (interval is empty)")));
    }
    // In Redis the width overflows beyond 2^31, and the result is outside the interval.
    Ok((fraction * (f64::from(high) - f64::from(low) + 1.0)).floor() + f64::from(low))
}
