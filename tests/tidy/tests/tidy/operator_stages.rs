//! The operator's modules form no import cycle. `src/lib.rs` describes each of them.

use crate::imports::assert_imports_point_down;

/// A module may import only from those that follow it.
const STAGES: [&str; 14] = [
    "local",
    "plugin",
    "controller",
    "act",
    "observe",
    "runtime",
    "report",
    "plan",
    "facts",
    "resources",
    "validate",
    "conditions",
    "api",
    "heap",
];

#[test]
fn imports_point_down_the_operators_stages() {
    assert_imports_point_down("src", &STAGES, &["local/api_store"]);
}
