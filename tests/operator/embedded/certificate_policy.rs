//! The operator enforces its administrator's limits on certificates.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::operator::Operator;
use crate::{TIMEOUT, clusters, kubernetes, set_spec};

#[tokio::test(flavor = "multi_thread")]
async fn a_spec_that_asks_for_a_forbidden_name_is_invalid() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let mut operator = Operator::start(client, &Arc::default(), home.path()).await;
    operator.restart_with("--allowed-certificate-names=");
    let tls = json!({"issuerRef": {"name": "ca"}, "dnsNames": ["bank.example.com"]});
    set_spec(api, "cache", json!({"shards": 1, "tls": tls}));
    let status = || api.read(|store| store.all(&clusters()).next().unwrap()["status"].clone());
    let refused = async {
        while status()["phase"] != "Invalid" {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
    assert!(status().to_string().contains("certificates.allowedNames"), "{}", status());
    kubernetes.stop(&folder).await;
}
