//! Real nodes in `Replicated` mode: a planned stop is no loss, and a crash of all is reported.

use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::TypeId;
use holdfast_api_store::object::text;
use redis::Commands;
use rustix::process::{Signal, kill_process};
use serde_json::json;

use crate::damaged_files::{data_dir, owner};
use crate::kept_volumes::{hibernating, reason, until};
use crate::memory_policy::secret;
use crate::operator::Operator;
use crate::{all, kubernetes, set_spec, until_ready};

fn primary(api: &Api) -> redis::Connection {
    let pods = all(api, &TypeId::new("", "pods"));
    let pod = pods.iter().find(|pod| pod["metadata"]["labels"]["holdfast.dev/role"] == "primary");
    let client = redis::Client::open((text(pod.unwrap(), &["status", "podIP"]), 6379)).unwrap();
    let mut connection = client.get_connection().unwrap();
    let password = secret(api, "cache-default-user", "password");
    redis::cmd("AUTH").arg(password).exec(&mut connection).unwrap();
    connection
}

#[tokio::test(flavor = "multi_thread")]
async fn hibernation_is_no_loss_and_the_death_of_both_copies_is_reported() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = json!({
        "shards": 1, "durability": {"mode": "Replicated"},
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    assert_eq!(reason(api, "Durable"), "WritesReplicated");
    let () = primary(api).set("key", "value").unwrap();

    set_spec(api, "cache", hibernating(&spec));
    until("hibernation", || reason(api, "Hibernated") == "PodsStopped").await;
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    assert_eq!(primary(api).get("key"), Ok("value".to_owned()));
    assert_eq!(reason(api, "DataLost"), "NoLossRecorded");

    let processes = ["cache-0-0", "cache-0-1"].map(|pod| owner(&data_dir(api, home.path(), pod)));
    for signal in [Signal::STOP, Signal::KILL] {
        processes.iter().for_each(|process| kill_process(*process, signal).unwrap());
    }
    until("the report", || reason(api, "DataLost") == "WritesMayBeLost").await;
    until_ready(api, || ()).await;
    assert_eq!(primary(api).get("key"), Ok("value".to_owned()));
    kubernetes.stop(&folder).await;
}
