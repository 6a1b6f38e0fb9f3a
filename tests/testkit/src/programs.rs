//! Finds the programs that tests run. If one is missing, the test fails and says how to get it.

use std::env;
use std::path::PathBuf;

/// The `holdfast-node` that cargo has built for this test.
pub fn node() -> PathBuf {
    env::var_os("CARGO_BIN_EXE_holdfast-node").map_or_else(|| built("holdfast-node"), PathBuf::from)
}

/// A program of this workspace, from the build that made this test.
pub fn built(name: &str) -> PathBuf {
    let test = env::current_exe().unwrap();
    // How deep a test lies below the programs depends on the version of cargo.
    let found = test.ancestors().map(|dir| dir.join(name)).find(|file| file.is_file());
    found.unwrap_or_else(|| panic!("this test needs {name}: run `cargo build --workspace`"))
}

/// A program of Redis 7.0, such as `redis-server` or `redis-cli`, from PATH.
pub fn redis(name: &str) -> PathBuf {
    on_path(name, "Redis 7.0 (Debian 12: redis-server and redis-tools)")
}

/// A program from PATH. `package` is what provides it.
pub fn on_path(name: &str, package: &str) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    found.unwrap_or_else(|| panic!("this test needs {name} on PATH: install {package}"))
}

/// `valkey-server` 8 or 9: `HOLDFAST_VALKEY8` or `HOLDFAST_VALKEY9`, or else the fetched one.
pub fn valkey(major: u8) -> PathBuf {
    let variable = format!("HOLDFAST_VALKEY{major}");
    let fetched = || fetched().join(format!("valkey-{major}-bin/valkey-server"));
    let program = env::var_os(&variable).map_or_else(fetched, PathBuf::from);
    assert!(
        program.is_file(),
        "this test needs Valkey {major}, and {} does not exist: run `tests/compat/suites/fetch \
         valkey{major}`, or set {variable}",
        program.display()
    );
    program
}

/// A program of a release such as `redis-8.8.0`.
pub fn of_release(release: &str, name: &str) -> PathBuf {
    let program = fetched().join(release).join("bin").join(name);
    assert!(program.is_file(), "this test needs {name}: run `tests/compat/suites/fetch {release}`");
    program
}

/// Where `tests/compat/suites/fetch` keeps its downloads.
pub fn fetched() -> PathBuf {
    let home = || env::home_dir().unwrap_or_default().join(".cache/holdfast");
    env::var_os("HOLDFAST_CACHE").map_or_else(home, PathBuf::from).join("suites")
}
