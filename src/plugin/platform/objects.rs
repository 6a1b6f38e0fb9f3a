//! Creates the scratch cluster and its namespace, and removes exactly those.

use std::ops::ControlFlow::{Break, Continue};
use std::time::{Duration, Instant};

use clap::Args;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, Resource, ResourceExt};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::scratch::Scratch;
use super::{CheckPlatform, Finding, Outcome, failure, network_policy};
use crate::api::{LABEL_CLUSTER, RedisCluster};
use crate::plugin::{PluginError, api_error};
use crate::runtime::manifest;

pub(super) const PODS: usize = 6;

/// A short `--timeout` must not leave the objects behind.
pub(super) const REMOVAL_TIMEOUT_MIN: Duration = Duration::from_secs(240);
const VOLUMES_TIMEOUT: Duration = Duration::from_secs(60);

/// The fields that adapt a spec to a platform. Others could defeat a check, or reach real data.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Overrides {
    image: Map<String, Value>,
    scheduling: Map<String, Value>,
    pod_template: Map<String, Value>,
}

impl Overrides {
    pub(super) fn parse(text: &str) -> serde_json::Result<Self> {
        // A struct alone would also accept an array.
        serde_json::from_value(Value::Object(serde_json::from_str(text)?))
    }
}

pub(super) struct Created {
    namespace: Option<Namespace>,
    cluster: RedisCluster,
}

#[derive(Args, Clone, Copy)]
pub(super) struct PodSize {
    /// Memory of each pod, from 128 to 4096, for platforms with a minimum. The resize adds half.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u64).range(128..=4096))]
    pub(super) memory_mib: u64,
    /// CPU request of each pod. Its limit is the same, but at least 500.
    #[arg(long, default_value_t = 50)]
    millicores: u16,
}

impl PodSize {
    pub(super) fn resized(self) -> Self {
        Self { memory_mib: self.memory_mib * 3 / 2, ..self }
    }

    /// All four values are set, because a ResourceQuota may require each.
    pub(super) fn resources(self) -> Value {
        let memory = format!("{}Mi", self.memory_mib);
        json!({
            "requests": {"cpu": format!("{}m", self.millicores), "memory": memory},
            "limits": {"cpu": format!("{}m", self.millicores.max(500)), "memory": memory},
        })
    }
}

pub(super) fn cluster(name: &str, options: &CheckPlatform) -> Result<RedisCluster, PluginError> {
    let Overrides { image, scheduling, pod_template } =
        options.overrides.clone().unwrap_or_default();
    let client = json!({"podSelector": {"matchLabels": {network_policy::LABEL_CLIENT: name}}});
    let object = json!({
        "apiVersion": RedisCluster::api_version(&()),
        "kind": RedisCluster::kind(&()),
        "metadata": {"name": name},
        "spec": {
            "shards": PODS / 2,
            "replicasPerShard": 1,
            "resources": options.size.resources(),
            "config": {"maxmemory-policy": "noeviction"},
            "storage": {
                "size": options.storage_size,
                "storageClassName": options.storage_class,
                "retention": {"whenDeleted": "Delete"},
            },
            "persistence": {"mode": "aof"},
            "networking": {"networkPolicy": {"enabled": true, "clients": [client]}},
            "image": image,
            "scheduling": scheduling,
            "podTemplate": pod_template,
        },
    });
    if let Some(field) = manifest::unknown_fields(&object).first() {
        return Err(failure(format!("--overrides has the unknown field {field}; correct it")));
    }
    serde_path_to_error::deserialize(object).map_err(|e| failure(format!("invalid option: {e}")))
}

impl Created {
    /// Never adopts an object that exists.
    pub(super) async fn new(scratch: &Scratch, cluster: RedisCluster) -> Result<Self, PluginError> {
        let (name, params) = (&scratch.session.namespace, &PostParams::default());
        let (namespaces, mut namespace) = (Api::all(scratch.session.client.clone()), None);
        eprintln!("Creating the RedisCluster {} in namespace {name}.", scratch.name);
        if scratch.owns_namespace() {
            let metadata = ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() };
            let made =
                namespaces.create(params, &Namespace { metadata, ..Namespace::default() }).await;
            let what = "create a namespace (--namespace names one to use instead)";
            namespace = Some(made.map_err(api_error(what.to_owned()))?);
        }
        let made = scratch.api().create(params, &cluster).await;
        if let (Err(_), Some(namespace)) = (&made, &namespace)
            && let Err(error) = delete(&namespaces, namespace).await
        {
            eprintln!("{error}");
        }
        let what = match &made {
            Err(kube::Error::Api(refusal)) if refusal.code == 404 => {
                "create the RedisCluster (its CRD and its namespace must exist)"
            }
            _ => "create the RedisCluster",
        };
        Ok(Self { namespace, cluster: made.map_err(api_error(what.to_owned()))? })
    }

    pub(super) async fn remove(&self, scratch: &Scratch) -> Finding {
        let own = &ListParams::default().labels(&format!("{LABEL_CLUSTER}={}", scratch.name));
        let claims = scratch.api::<PersistentVolumeClaim>();
        // The namespace would take the operator's permissions with it, which a finalizer needs.
        await_deletion(scratch, &scratch.api(), &self.cluster).await;
        let are_gone = async || {
            let pods = scratch.session.pods(&scratch.name).await?.len();
            let probe = scratch.api::<Pod>().get_opt(&network_policy::probe_name(scratch)).await;
            let pods = pods + usize::from(!matches!(probe, Ok(None)));
            let claims = claims.list(own).await.map_err(api_error("list the claims".to_owned()))?;
            let left = pods + claims.items.len();
            Ok(if left == 0 { Break(()) } else { Continue(format!("{left} are left")) })
        };
        match &self.namespace {
            Some(own) => {
                await_deletion(scratch, &Api::all(scratch.session.client.clone()), own).await;
            }
            None => scratch.wait("the deletion of the pods and claims", are_gone).await,
        }
        Ok(check_volumes(scratch).await)
    }
}

/// Deleting the object of a retained volume would leave its disk, and hide that.
async fn check_volumes(scratch: &Scratch) -> (Outcome, String) {
    let volumes: Api<PersistentVolume> = Api::all(scratch.session.client.clone());
    // A claim that is deleted before it is bound never names its volume.
    let is_own = |volume: &&PersistentVolume| {
        let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        claim.and_then(|it| it.name.as_ref()).is_some_and(|name| name.contains(&scratch.name))
    };
    // A cluster can have many volumes, so they are listed only once.
    let Ok(all) = volumes.list(&ListParams::default()).await else {
        return (Outcome::Warning, "the claims are gone, but their volumes cannot be read".into());
    };
    let own: Vec<_> = all.iter().filter(is_own).map(ResourceExt::name_any).collect();
    let began = Instant::now();
    let are_gone = async || {
        let mut left = Vec::new();
        for name in &own {
            // Unlike `get`, this needs no other permission than the request above.
            let named = ListParams::default().fields(&format!("metadata.name={name}"));
            if !volumes.list(&named).await.is_ok_and(|found| found.items.is_empty()) {
                left.push(name.as_str());
            }
        }
        let is_over = left.is_empty() || began.elapsed() >= VOLUMES_TIMEOUT;
        Ok(if is_over { Break(left.join(" ")) } else { Continue(left.join(" ")) })
    };
    match scratch.wait("the deletion of the volumes", are_gone).await.as_str() {
        "" => (Outcome::Passed, format!("removed {} and its volumes", scratch.name)),
        names => (Outcome::Warning, format!("delete these volumes and their disks: {names}")),
    }
}

async fn await_deletion<K>(scratch: &Scratch, api: &Api<K>, object: &K)
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
{
    let is_gone = async || {
        let found =
            api.get_opt(&object.name_any()).await.map_err(api_error("read it".to_owned()))?;
        let Some(found) = found.filter(|it| it.uid() == object.uid()) else { return Ok(Break(())) };
        if found.meta().deletion_timestamp.is_none() {
            delete(api, object).await?;
        }
        let is_held = !found.finalizers().is_empty();
        let why =
            if is_held { "its finalizer needs a running operator" } else { "it is terminating" };
        Ok(Continue(why.to_owned()))
    };
    scratch.wait(&format!("the deletion of the {}", K::kind(&())), is_gone).await;
}

/// Spares another object that has taken its name.
async fn delete<K>(api: &Api<K>, object: &K) -> Result<(), PluginError>
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug,
{
    let own = Preconditions { uid: object.uid(), resource_version: None };
    let deleted =
        api.delete(&object.name_any(), &DeleteParams::background().preconditions(own)).await;
    deleted.map(drop).map_err(api_error(format!("delete {}", object.name_any())))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::plugin::{Cli, Command};

    fn with(overrides: &str) -> Result<RedisCluster, String> {
        let cli = Cli::try_parse_from(["x", "check-platform", "--overrides", overrides]);
        let Command::CheckPlatform(options) = cli.map_err(|e| e.to_string())?.command else {
            panic!()
        };
        cluster("scratch", &options).map_err(|e| e.to_string())
    }

    #[test]
    fn overrides_reach_the_spec_or_are_refused_by_name() {
        let placed = with(r#"{"scheduling": {"nodeSelector": {"pool": "a"}}}"#).unwrap();
        assert_eq!(placed.spec.scheduling.node_selector["pool"], "a");
        for (overrides, field) in [
            ("[]", "expected a map"),
            (r#"{"backup": {}}"#, "`backup`"),
            (r#"{"scheduling": {"nodeSelectr": {}}}"#, "scheduling.nodeSelectr"),
            (r#"{"scheduling": {"nodeSelector": 1}}"#, "scheduling.nodeSelector"),
        ] {
            assert!(with(overrides).unwrap_err().contains(field), "{overrides}");
        }
    }
}
