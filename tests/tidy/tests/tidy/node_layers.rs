//! The node's layers form no import cycle. `node-image/src/lib.rs` describes each of them.

use crate::imports::assert_imports_point_down;

/// A layer may import only from those that follow it.
const LAYERS: [&str; 14] = [
    "cli",
    "gateway",
    "server",
    "commands",
    "engine",
    "admin",
    "sentinel",
    "cluster_bus",
    "disk",
    "lua",
    "messages",
    "net",
    "config",
    "base",
];

#[test]
fn imports_point_down_the_nodes_layers() {
    assert_imports_point_down("node-image/src", &LAYERS, &[]);
}
