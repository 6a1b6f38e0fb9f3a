//! The kubectl context that the user has opted in to with `HOLDFAST_E2E_CONTEXT`.
//!
//! The tests create namespaces, drain nodes and run `helm upgrade`, so they never use the current
//! context. Start every program with [`command`].

use std::env;
use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;
use std::sync::OnceLock;

use serde_json::json;

/// The name of the context. Panics if the user has not named one.
pub fn name() -> String {
    let name = env::var("HOLDFAST_E2E_CONTEXT").unwrap_or_default();
    assert!(
        !name.is_empty(),
        "set HOLDFAST_E2E_CONTEXT to the kubectl context of a disposable cluster: the end-to-end \
         tests create namespaces, drain nodes and run `helm upgrade` there"
    );
    name
}

/// A command for which the chosen context is the current one, as it is for its child processes.
pub fn command(program: &str) -> Command {
    static KUBECONFIG: OnceLock<OsString> = OnceLock::new();
    command_with(program, KUBECONFIG.get_or_init(pinned_kubeconfig))
}

fn command_with(program: &str, kubeconfig: &OsStr) -> Command {
    let mut command = Command::new(program);
    command.env("KUBECONFIG", kubeconfig);
    // These override the kubeconfig, or are a client's fallback when it cannot be loaded.
    let overrides = ["HELM_KUBE", "KUBERNETES_", "KUBE_RS_"];
    for (variable, _) in env::vars_os() {
        if overrides.iter().any(|prefix| variable.to_string_lossy().starts_with(prefix)) {
            command.env_remove(variable);
        }
    }
    command
}

/// The user's kubeconfig files, preceded by one that only sets `current-context`. Clients take
/// that field from the first file that has it, so no credential needs to be copied.
fn pinned_kubeconfig() -> OsString {
    let name = name();
    let mut hash = DefaultHasher::new();
    name.hash(&mut hash);
    let pin = env::current_exe().unwrap().with_extension(format!("{:x}.json", hash.finish()));
    // Replaced atomically: a client that read an empty file would use the user's current context.
    let draft = tempfile::NamedTempFile::new_in(pin.parent().unwrap()).unwrap();
    let content = json!({"apiVersion": "v1", "kind": "Config", "current-context": name});
    std::fs::write(&draft, content.to_string()).unwrap();
    draft.persist(&pin).unwrap();

    let files = env::var_os("KUBECONFIG").filter(|files| !files.is_empty());
    let files = files.unwrap_or_else(|| env::home_dir().unwrap().join(".kube/config").into());
    let files = env::join_paths([pin].into_iter().chain(env::split_paths(&files))).unwrap();

    // Pinned as well: some builds of kubectl ask the current context for its version first.
    let known =
        command_with("kubectl", &files).args(["config", "get-contexts", "-o=name"]).output();
    let known = known.unwrap_or_else(|error| panic!("kubectl is needed on PATH: {error}"));
    let known = String::from_utf8_lossy(&known.stdout);
    assert!(
        known.lines().any(|context| context == name),
        "HOLDFAST_E2E_CONTEXT is {name:?}, but `kubectl config get-contexts` has no such context"
    );
    files
}
