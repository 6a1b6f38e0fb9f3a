//! A real Prometheus on the loopback address, which ends with the test.

use std::process::Child;

use serde_json::Value;
use tempfile::TempDir;

use crate::api::{http, tethered};
use crate::world::required_program;

/// A running Prometheus.
pub struct Prometheus {
    address: String,
    _process: Child,
    _folder: TempDir,
}

impl Prometheus {
    /// Starts it with this configuration.
    pub fn start(config: &Value) -> Self {
        let program =
            required_program("HOLDFAST_PROMETHEUS", "prometheus", &["--version"], "Prometheus");
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().display();
        std::fs::write(folder.path().join("config.yaml"), config.to_string()).unwrap();
        let address = format!("127.0.0.1:{}", holdfast_testkit::free_port());
        let process = tethered(&[
            &program,
            &format!("--config.file={path}/config.yaml"),
            &format!("--storage.tsdb.path={path}/data"),
            &format!("--web.listen-address={address}"),
        ]);
        Self { address, _process: process, _folder: folder }
    }

    /// Whether an instant query returns a number. It does not while Prometheus is starting.
    pub fn has_data(&self, query: &str) -> bool {
        let encoded = query.bytes().fold(String::new(), |all, byte| all + &format!("%{byte:02x}"));
        let request = format!("GET /api/v1/query?query={encoded} HTTP/1.0\r\n\r\n");
        let Some((code, body)) = http(&self.address, &request) else { return false };
        assert!(![400, 422].contains(&code), "{query}: {body}");
        let answer: Value = body.parse().unwrap_or_default();
        let mut series = answer["data"]["result"].as_array().into_iter().flatten();
        series.any(|one| one["value"][1] != "NaN")
    }
}
