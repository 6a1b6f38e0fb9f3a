//! The prompt of `holdfast-node cli` in a cluster of several shards.

use std::process::Command;

use holdfast_testkit::programs;

use crate::nodes::Cluster;

#[test]
fn the_prompt_refuses_a_command_for_all_keys_that_would_reach_one_shard() {
    let cluster = Cluster::create(3, 0, &[]);
    let dir = tempfile::tempdir().unwrap();
    let (config, input) = (dir.path().join("node.conf"), dir.path().join("input"));
    std::fs::write(&config, format!("port {}\n", cluster.nodes[0].port)).unwrap();
    std::fs::write(&input, "SET b kept\nflushall\n").unwrap();
    let mut client = Command::new(programs::node());
    client.args(["cli", "--config"]).arg(config).stdin(std::fs::File::open(input).unwrap());
    let output = client.output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("--all-shards"), "{said}");
    assert_eq!(cluster.nodes[0].ask("GET b"), "kept");
}
