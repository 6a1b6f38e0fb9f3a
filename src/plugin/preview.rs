//! `kubectl holdfast plan`: reads the new spec, and prints its forecast.

use std::path::{Path, PathBuf};

use kube::Resource;

use super::{PluginError, Session, forecast, standby, traffic};
use crate::api::{RedisCluster, RedisClusterSpec};
use crate::runtime::manifest;

pub(super) async fn show(
    session: &Session,
    name: &str,
    filename: Option<PathBuf>,
    shards: Option<u16>,
    replicas: Option<u8>,
) -> Result<(), PluginError> {
    let cluster = session.cluster(name).await?;
    let read = filename.map(|path| spec_in(&path, name)).transpose()?;
    let mut next = read.unwrap_or_else(|| cluster.spec.clone());
    next.shards = shards.unwrap_or(next.shards);
    next.replicas_per_shard = replicas.unwrap_or(next.replicas_per_shard);
    let mut forecast = forecast::forecast(&cluster, next.clone());
    forecast.notes.extend(standby::forecast(&cluster, &next));
    forecast.notes.extend(traffic::notes(session, &cluster, &next).await);
    session.print(&forecast, || forecast.to_string());
    Ok(())
}

/// The spec of the RedisCluster of that name among the documents of a file.
fn spec_in(path: &Path, name: &str) -> Result<RedisClusterSpec, PluginError> {
    let failed =
        |why: String| PluginError::Refused(format!("failed to read {}: {why}", path.display()));
    let objects = manifest::read(path).map_err(|e| failed(e.to_string()))?;
    // kubectl applies them in order.
    let object = objects
        .iter()
        .rfind(|object| object["kind"] == "RedisCluster" && object["metadata"]["name"] == name)
        .ok_or_else(|| failed(format!("it contains no RedisCluster named {name}")))?;
    let (version, unknown) = (RedisCluster::api_version(&()), manifest::unknown_fields(object));
    if object["apiVersion"] != *version {
        return Err(failed(format!("apiVersion must be {version}")));
    } else if !unknown.is_empty() {
        return Err(failed(format!(
            "correct or remove the unknown fields: {}",
            unknown.join(", ")
        )));
    }
    let spec = serde_path_to_error::deserialize(&object["spec"]);
    spec.map_err(|e| failed(format!("in its spec, {e}")))
}
