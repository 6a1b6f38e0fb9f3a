//! Makes all threads of the operator's program share one heap of the C library.
//!
//! By default each thread gets its own, and each of those keeps its own half-empty pages.

#![allow(unsafe_code, reason = "the standard library has no way to ask for this")]

use std::ffi::c_int;

const M_ARENA_MAX: c_int = -8;

/// Must be called before any other thread starts.
pub(super) fn share() {
    // SAFETY: it takes no pointer, and no other thread can be allocating.
    unsafe { mallopt(M_ARENA_MAX, 1) };
}

unsafe extern "C" {
    fn mallopt(parameter: c_int, value: c_int) -> c_int;
}
