//! A node that starts on a volume left by a deleted cluster.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_wire::state::BootState;

use crate::client::Connection;
use crate::nodes::{Server, until};

/// All files below a folder but the log, with what is in them.
fn files(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if !path.ends_with("log") {
            found.insert(path.display().to_string(), std::fs::read(path).unwrap());
        }
    }
    found
}

fn until_it_listens(node: &Server) {
    until("the control port answers", || Connection::open(node.control_port).ok());
}

/// The volume is kept from the cluster `aa...` and mounted by `bb...`.
fn is_kept_as_it_was(persistence: &[&str]) {
    let root = tempfile::tempdir().unwrap();
    let id = |digit: &str| digit.repeat(40);
    let first = id("a");
    let options = [persistence, &["--holdfast-cluster-id", &first]].concat();
    let mut node = Server::node(root.path(), &options);
    assert_eq!(node.ask("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    until("the key is written", || (node.ask("SET foo bar") == "OK").then_some(()));
    let name = node.id();
    node.terminate();

    let before = files(&node.dir);
    node.add_args(&["--holdfast-cluster-id", &id("b")]);
    node.launch();
    until_it_listens(&node);
    let state = node.state();
    assert_eq!(
        (state.cluster_id, state.stays_out, state.boot),
        (id("a"), true, BootState::Loading)
    );
    assert_eq!((&state.node_id, state.slots), (&name, vec![(0, 16383)]));
    let refused = "CLUSTERDOWN Hash slot not served";
    for (command, why) in [("GET foo", refused), ("SET foo baz", refused), ("FLUSHALL", "LOADING")]
    {
        assert!(node.ask(command).contains(why), "{command}: {}", node.ask(command));
    }
    assert!(node.control().text("CLUSTER BUMPEPOCH").contains(&id("a")));
    assert!(node.control().text(&format!("HOLDFAST ADOPT {}", id("b"))).contains(&id("a")));
    assert_eq!(node.terminate().0, Some(0));
    assert!(files(&node.dir) == before, "a file was changed");

    node.launch();
    until_it_listens(&node);
    assert_eq!(node.control().text(&format!("HOLDFAST ADOPT {}", id("a"))), "OK");
    until("the key is served", || (node.ask("GET foo") == "bar").then_some(()));
    let state = node.state();
    assert_eq!((state.node_id, state.cluster_id, state.stays_out), (name, id("b"), false));
    node.kill();
    node.restart();
    until("the next life needs no order", || (node.ask("GET foo") == "bar").then_some(()));
}

#[test]
fn a_kept_volume_is_neither_served_nor_touched_until_the_new_cluster_adopts_it() {
    is_kept_as_it_was(&["--appendonly", "yes"]);
}

#[test]
fn a_snapshot_on_a_kept_volume_is_not_replaced_by_an_empty_one() {
    is_kept_as_it_was(&["--save", "3600 1"]);
}
