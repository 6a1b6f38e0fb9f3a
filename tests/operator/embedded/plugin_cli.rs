//! `kubectl holdfast cli` never applies a command for all keys to one shard only.

use std::process::Command;
use std::sync::Arc;

use serde_json::json;

use crate::operator::Operator;
use crate::{kubernetes, set_spec, until_ready};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-cli"]
async fn a_command_for_all_keys_is_refused_or_reaches_every_shard() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    set_spec(api, "cache", json!({"shards": 2, "replicasPerShard": 0}));
    until_ready(api, || ()).await;
    let cli = |line: &str| {
        let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
        plugin.env("KUBECONFIG", &kubernetes.kubeconfig).args(["cli", "cache"]);
        let output = plugin.args(line.split(' ')).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap().trim().replace('\n', " ");
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    };
    for key in ["a", "b"] {
        assert_eq!(cli(&format!("-- SET {key} 1")).as_deref(), Ok("OK"));
    }
    for command in ["FLUSHALL", "keys *", "DBSIZE", "SCAN 0", "FUNCTION FLUSH"] {
        assert!(cli(&format!("-- {command}")).unwrap_err().contains("--all-shards"), "{command}");
    }
    assert_eq!(cli("--pod cache-1-0 -- KEYS *").as_deref(), Ok("a"));
    assert_eq!(cli("--all-shards -- KEYS *").as_deref(), Ok("b a"));
    assert!(cli("--all-shards -- FLUSHALL LATER").unwrap_err().contains("after 0 of 2 shards"));
    assert_eq!(cli("--all-shards -- FLUSHALL").as_deref(), Ok("OK OK"));
    assert_eq!(cli("--all-shards -- DBSIZE").as_deref(), Ok("0 0"));
    kubernetes.stop(&folder).await;
}
