//! `rebalance.policy: Memory` evens out skewed data on real nodes, also when shards come and go.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast_api_store::TypeId;
use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::text;
use holdfast_wire::slot::key_slot;
use redis::Connection;
use serde_json::json;

use crate::operator::Operator;
use crate::{TIMEOUT, all, kubernetes, set_spec, until_ready};

const KEYS: usize = 600;
const VALUE_BYTES: usize = 50_000;

/// Every node, in the order of the shards.
pub(crate) fn connect(api: &Api) -> Vec<Connection> {
    let password = secret(api, "cache-default-user", "password");
    let open = |pod: Arc<serde_json::Value>| {
        let client = redis::Client::open((text(&pod, &["status", "podIP"]), 6379)).unwrap();
        let mut connection = client.get_connection().unwrap();
        redis::cmd("AUTH").arg(&password).exec(&mut connection).unwrap();
        connection
    };
    all(api, &TypeId::new("", "pods")).into_iter().map(open).collect()
}

pub(crate) fn secret(api: &Api, name: &str, key: &str) -> Vec<u8> {
    let secrets = all(api, &TypeId::new("", "secrets"));
    let secret = secrets.iter().find(|one| one["metadata"]["name"] == name);
    secret_value(text(secret.unwrap(), &["data", key])).unwrap()
}

/// The number of keys that each node serves. Every key must be served by exactly one.
fn spread(api: &Api, keys: &[String]) -> Vec<usize> {
    let count = |mut node: Connection| {
        let length =
            |key: &&String| redis::cmd("STRLEN").arg(key).query(&mut node) == Ok(VALUE_BYTES);
        keys.iter().filter(length).count()
    };
    let counts: Vec<usize> = connect(api).into_iter().map(count).collect();
    assert_eq!(counts.iter().sum::<usize>(), KEYS, "{counts:?}");
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn skewed_data_is_evened_out_by_bytes() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = |shards: usize, policy: &str| {
        let rebalance = json!({ "policy": policy });
        json!({"shards": shards, "replicasPerShard": 0, "rebalance": rebalance})
    };
    set_spec(api, "cache", spec(2, "Slots"));
    until_ready(api, || ()).await;
    let keys = (0..).map(|number| format!("key{number}"));
    let keys: Vec<String> =
        keys.filter(|key| key_slot(key.as_bytes()).0 < 2000).take(KEYS).collect();
    let mut first = connect(api).remove(0);
    for key in &keys {
        redis::cmd("SET").arg(key).arg(vec![b'x'; VALUE_BYTES]).exec(&mut first).unwrap();
    }
    assert_eq!(spread(api, &keys), [KEYS, 0]);
    // A node measures its slots once a second.
    tokio::time::sleep(Duration::from_secs(2)).await;

    for shards in [2, 3, 2] {
        set_spec(api, "cache", spec(shards, "Memory"));
        until_ready(api, || ()).await;
        let began = Instant::now();
        while all(api, &TypeId::new("", "pods")).len() != shards {
            assert!(began.elapsed() < TIMEOUT);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let counts = spread(api, &keys);
        println!("{counts:?}");
        let share = KEYS / shards;
        assert!(counts.iter().all(|count| count.abs_diff(share) < share * 15 / 100), "{counts:?}");
    }
    kubernetes.stop(&folder).await;
}
