//! Access to tests/rig: its fault tools and the files of its Kubernetes nodes.

use std::path::PathBuf;

use crate::world::run;
use crate::{context, in_repository};

const CONTEXT: &str = "holdfast-rig";

/// Whether the tests run on tests/rig.
pub fn is_in_use() -> bool {
    context::name() == CONTEXT
}

/// Panics on any other cluster: the tools act on the rig, whatever the context is.
pub(crate) fn require() {
    assert!(
        is_in_use(),
        "this test needs tests/rig (HOLDFAST_E2E_CONTEXT={CONTEXT}); on other clusters, leave \
         such tests out with `--skip rig::`"
    );
}

/// The path of a fault tool.
pub fn fault_tool(name: &str) -> String {
    require();
    in_repository(&format!("tests/rig/{name}"))
}

/// Runs a fault tool, such as `crash` or `restart`, on a Kubernetes node.
pub fn do_to_node(tool: &str, kube_node: &str) {
    run(&fault_tool(tool), &["node", kube_node], None);
}

/// Undoes a failed test's faults, which would fail all later tests. It runs during a panic.
pub(crate) fn repair() {
    if std::env::var("HOLDFAST_E2E_CONTEXT").is_ok_and(|name| name == CONTEXT) {
        let outcome = std::process::Command::new(fault_tool("repair")).status();
        println!("repair of the rig after the failure: {outcome:?}");
    }
}

/// The files below `/var` that match `pattern`, on all Kubernetes nodes.
pub fn on_nodes(pattern: &str) -> Vec<PathBuf> {
    require();
    let state = std::env::var("KUBE_STATE");
    let state = state.as_deref().unwrap_or("/var/tmp/holdfast-kubernetes");
    glob::glob(&format!("{state}/node*/{pattern}")).unwrap().flatten().collect()
}

/// The address at which pods reach a server that a test starts.
pub const HOST: &str = "10.240.0.1";
