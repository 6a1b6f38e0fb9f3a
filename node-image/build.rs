//! Compiles the mimalloc of `libmimalloc-sys` without the offset of each page's first block.
//!
//! With that offset a page holds seven blocks of 8 KiB instead of eight, and the node takes more
//! memory than it counts (ADR 31). `libmimalloc-sys` takes the setting only from the environment,
//! which no package can set for `cargo install`. The linker reads a crate before its dependencies,
//! so it takes this copy and leaves out theirs.

use std::env::{VarError, var};

fn main() -> Result<(), VarError> {
    let include = var("DEP_MIMALLOC_INCLUDE_DIR")?;
    let mut build = cc::Build::new();
    build.include(&include).file(format!("{include}/../src/static.c"));
    build.define("MI_PAGE_LARGE_CACHE_OFFSET", "0");
    // The rest is what `libmimalloc-sys` sets on Linux.
    build.define("NDEBUG", "1").define("MI_NO_CXX_NEW_HANDLER", "1").flag("-fvisibility=hidden");
    if var("CARGO_CFG_TARGET_ENV")? == "musl" {
        build.define("MI_LIBC_MUSL", "1").flag("-ftls-model=local-dynamic");
    } else {
        build.flag("-ftls-model=initial-exec");
    }
    build.warnings(false).compile("holdfast_mimalloc");
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
