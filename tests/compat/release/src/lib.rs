//! The public Rust paths of earlier releases. This crate compiles only while they all resolve.
//!
//! If it fails, re-export the old name from the `compat.rs` of the crate that lost it. Only names
//! are checked here. `../semver` checks signatures, and the members of traits and generic items.

#![allow(unused_imports, deprecated, reason = "the paths are named and never used")]
#![allow(elided_lifetimes_in_paths, reason = "the lists name types without their lifetimes")]

/// Items of a module, or variants of an enum.
macro_rules! items {
    ($($segment:ident)::+ : $($name:ident)+) => {
        const _: () = {
            use $($segment)::+::{$($name),+};
        };
    };
}

/// Methods and associated constants of a type.
macro_rules! members {
    ($owner:ty : $($name:ident)+) => {
        const _: fn() = || {
            $(let _ = <$owner>::$name;)+
        };
    };
}

/// Fields of a struct.
macro_rules! fields {
    ($owner:ty : $($name:tt)+) => {
        const _: fn(&$owner) = |value| {
            $(let _ = &value.$name;)+
        };
    };
}

/// Named fields of an enum's variant.
macro_rules! variant {
    ($($segment:ident)::+, $variant:ident : $($name:ident)+) => {
        #[expect(clippy::unneeded_wildcard_pattern, reason = "the names are what is checked")]
        const _: fn(&$($segment)::+) -> bool =
            |value| matches!(value, $($segment)::+::$variant { $($name: _,)+ .. });
    };
}

#[path = "../0.1.0/rust/mod.rs"]
mod v0_1_0;
#[path = "../0.2.0/rust/mod.rs"]
mod v0_2_0;
#[path = "../0.3.0/rust/mod.rs"]
mod v0_3_0;
