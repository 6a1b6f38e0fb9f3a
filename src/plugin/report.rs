//! `kubectl holdfast report`: writes a support bundle without secrets, keys or values.
//!
//! ```text
//!   objects, events ─┐
//!   HOLDFAST STATE  ─┼─> fields.rs ──> messages.rs ──> Bundle ──> one JSON file
//!   log lines       ─┘   known fields  known phrases
//! ```
//!
//! Searching for secrets would miss those of an unexpected form, so both filters are allow-lists.
//! Only `Bundle` holds output, and it filters whatever it is given. A part that cannot be read is
//! named in the bundle, and does not stop the others.

mod bundle;
mod fields;
mod messages;
mod sources;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::{PluginError, Session};

#[derive(clap::Args)]
pub(super) struct Report {
    /// Name of the cluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// File to create. It must not exist. Defaults to holdfast-report-NAME-TIME.json.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Number of recent lines to read from each log, up to 10000.
    #[arg(long, default_value_t = 1000, value_parser = 1..=10_000)]
    tail: i64,
    /// Namespace of the operator.
    #[arg(long, default_value = "holdfast-system", value_name = "NAME", value_parser = object_name)]
    operator_namespace: String,
    /// Seconds after which the bundle is written with what has been read, up to 3600.
    #[arg(long, default_value_t = 60, value_parser = 1..=3600)]
    timeout: i64,
}

impl Report {
    pub(super) async fn run(&self, session: &Session) -> Result<(), PluginError> {
        let (name, now) = (&self.name, Timestamp::now());
        let default = format!("holdfast-report-{name}-{}.json", now.strftime("%Y%m%dT%H%M%SZ"));
        let path = self.file.clone().unwrap_or_else(|| default.into());
        let shown = path.display().to_string();
        let failed = |e| format!("failed to write {shown}: {e}; choose another path with --file");
        let mut file = create_private(&path).map_err(|e| PluginError::Refused(failed(e)))?;

        let bundle = sources::collect(session, self).await;
        let missing = bundle.missing();
        let notes: String = missing.iter().flat_map(|note| ["\nMissing: ", note]).collect();
        let written = if bundle.has_cluster_objects() {
            file.write_all(format!("{:#}\n", bundle.finish(now)).as_bytes()).map_err(failed)
        } else {
            Err(format!(
                "found nothing of RedisCluster {name} in namespace {}; check the name, \
                 --namespace and your permissions{notes}",
                session.namespace
            ))
        };
        if let Err(why) = written {
            // The first error is the one to report.
            let _ = fs::remove_file(&path);
            return Err(PluginError::Refused(why));
        }
        let outcome = json!({"file": shown, "missing": missing});
        session.print(&outcome, || format!("Wrote {shown}.{notes}\n"));
        Ok(())
    }
}

/// The name becomes a part of URLs, selectors and the file's name.
fn object_name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    (is_valid && (1..=63).contains(&text.len()))
        .then(|| text.to_owned())
        .ok_or("use 1 to 63 lowercase letters, digits and hyphens")
}

/// Fails if anything has that path, even a dangling link.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}
