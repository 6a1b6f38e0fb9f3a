//! The compact form in which an object is cached.
//!
//! A parsed pod takes about 40 kB. Without unused fields it still takes 5 kB in a hundred small
//! allocations. Those are interleaved with a reconcile's temporary data, and keep its pages from
//! being returned to the kernel. So objects are stored as compressed JSON in one allocation, and
//! parsed for each reconcile.

use std::io::{self, Read};
use std::sync::Arc;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{
    ConfigMap, Container, PersistentVolumeClaim, Pod, PodSpec, ResourceRequirements, Service,
    ServiceAccount, Volume,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api::{
    ANNOTATION_EVICTABLE_VOLUMES, ANNOTATION_OPTIONS, ANNOTATION_REFRESH, ANNOTATION_RESOURCES,
    RedisCluster, is_of_autoscaler,
};
use crate::resources::PASSWORD_VOLUME;

/// The conditions that a pod has while its resize is not finished.
pub(crate) const RESIZE_CONDITIONS: [&str; 2] = ["PodResizePending", "PodResizeInProgress"];

/// A kind of object that can be cached.
pub(crate) trait Cacheable: ResourceExt + Serialize + DeserializeOwned {
    /// False for a kind that is read too often to be parsed each time.
    const IS_PACKED: bool = true;

    /// True for a kind whose `metadata.managedFields` are read.
    const KEEPS_MANAGERS: bool = false;

    /// False for a kind that users create, and which therefore lacks the cluster's label.
    const IS_LABELLED: bool = true;

    /// The name of the cluster that it belongs to.
    fn cluster_name(&self) -> Option<&String> {
        self.labels().get(crate::api::LABEL_CLUSTER)
    }

    /// Drops the fields that the operator never reads.
    fn strip_unused(&mut self) {}
}

/// One version of an object.
pub(super) struct Entry<K> {
    uid: Option<String>,
    version: Option<u64>,
    form: Form<K>,
}

enum Form<K> {
    Whole(Arc<K>),
    Packed(Box<[u8]>),
}

impl<K: Cacheable> Entry<K> {
    pub(super) fn new(mut object: K) -> Self {
        // The report stage reads whether an autoscaler has set `spec.shards`.
        let mut managers = object.meta_mut().managed_fields.take().unwrap_or_default();
        managers.retain(|entry| {
            K::KEEPS_MANAGERS && entry.subresource.as_deref() != Some("status")
                || is_of_autoscaler(entry)
        });
        managers.shrink_to_fit();
        object.meta_mut().managed_fields = Some(managers).filter(|kept| !kept.is_empty());
        object.strip_unused();
        let (uid, version) = (object.uid(), version_of(&object));
        let form = match K::IS_PACKED.then(|| pack(&object)) {
            Some(Ok(bytes)) => Form::Packed(bytes),
            _ => Form::Whole(Arc::new(object)),
        };
        Self { uid, version, form }
    }

    /// The parsed object. Kubernetes types can always parse their own serialized form.
    pub(super) fn object(&self) -> Option<Arc<K>> {
        match &self.form {
            Form::Whole(object) => Some(Arc::clone(object)),
            Form::Packed(bytes) => unpack(bytes).ok().map(Arc::new),
        }
    }

    /// Compares resource versions as numbers. If they are not numeric, the object that was received
    /// last wins.
    pub(super) fn is_as_new_as(&self, object: &K) -> bool {
        let reported = version_of(object);
        self.uid == object.uid() && reported.is_some() && self.version >= reported
    }
}

fn pack(object: &impl Serialize) -> io::Result<Box<[u8]>> {
    let (json, mut packed) = (serde_json::to_vec(object)?, Vec::new());
    DeflateEncoder::new(json.as_slice(), Compression::new(2)).read_to_end(&mut packed)?;
    // A copy, because shrinking in place would leave a hole beside each object.
    Ok(packed.as_slice().into())
}

fn unpack<K: DeserializeOwned>(packed: &[u8]) -> io::Result<K> {
    let mut json = Vec::new();
    DeflateDecoder::new(packed).read_to_end(&mut json)?;
    Ok(serde_json::from_slice(&json)?)
}

pub(crate) fn version_of(object: &impl ResourceExt) -> Option<u64> {
    object.resource_version()?.parse().ok()
}

impl Cacheable for RedisCluster {
    const IS_PACKED: bool = false;
}

impl Cacheable for crate::api::RedisBackup {
    const IS_PACKED: bool = false;
    const IS_LABELLED: bool = false;

    fn cluster_name(&self) -> Option<&String> {
        Some(&self.spec.cluster)
    }
}

impl Cacheable for crate::api::RedisUser {
    const IS_PACKED: bool = false;
    const IS_LABELLED: bool = false;

    fn cluster_name(&self) -> Option<&String> {
        Some(&self.spec.cluster)
    }

    fn strip_unused(&mut self) {
        self.metadata.annotations = None;
    }
}

impl Cacheable for Deployment {}
impl Cacheable for Service {}
impl Cacheable for ConfigMap {}
impl Cacheable for ServiceAccount {}
impl Cacheable for NetworkPolicy {}
impl Cacheable for PersistentVolumeClaim {}

impl Cacheable for PodDisruptionBudget {
    fn strip_unused(&mut self) {
        self.status = None;
    }
}

impl Cacheable for StatefulSet {
    const KEEPS_MANAGERS: bool = true;

    fn strip_unused(&mut self) {
        for pod in self.spec.iter_mut().filter_map(|spec| spec.template.spec.as_mut()) {
            let reduce = |Container { name, image, resources, .. }| Container {
                name,
                image,
                resources,
                ..Container::default()
            };
            let containers = std::mem::take(&mut pod.containers).into_iter().map(reduce).collect();
            let mut volumes = pod.volumes.take().into_iter().flatten();
            let volumes = volumes.find(|one| one.name == PASSWORD_VOLUME).map(|one| vec![one]);
            *pod = PodSpec { containers, volumes, ..PodSpec::default() };
        }
    }
}

impl Cacheable for Pod {
    fn strip_unused(&mut self) {
        let PodSpec {
            node_name, containers, termination_grace_period_seconds, mut volumes, ..
        } = self.spec.take().unwrap_or_default();
        let containers = only_resources(containers);
        volumes.iter_mut().for_each(|volumes| volumes.retain(is_empty_data));
        self.spec = Some(PodSpec {
            volumes,
            node_name,
            containers,
            termination_grace_period_seconds,
            ..PodSpec::default()
        });
        self.metadata.owner_references = None;
        if let Some(all) = &mut self.metadata.annotations {
            all.retain(|key, _| {
                [
                    ANNOTATION_OPTIONS,
                    ANNOTATION_REFRESH,
                    ANNOTATION_EVICTABLE_VOLUMES,
                    ANNOTATION_RESOURCES,
                ]
                .contains(&&**key)
            });
        }
        let Some(status) = &mut self.status else { return };
        if let Some(conditions) = &mut status.conditions {
            conditions.retain(|c| {
                c.type_ == "Ready"
                    || c.type_ == "PodScheduled" && c.status != "True"
                    || RESIZE_CONDITIONS.contains(&c.type_.as_str())
            });
        }
        let containers =
            status.container_statuses.iter_mut().chain(&mut status.init_container_statuses);
        containers.flatten().for_each(|container| container.volume_mounts = None);
    }
}

/// Whether the volume is a data directory that is lost with its pod.
pub(crate) fn is_empty_data(volume: &Volume) -> bool {
    volume.name == "data" && volume.empty_dir.is_some()
}

fn only_resources(containers: Vec<Container>) -> Vec<Container> {
    let is_set = |resources: &ResourceRequirements| *resources != ResourceRequirements::default();
    let reduced = containers.into_iter().filter_map(|whole| {
        let resources = Some(whole.resources.filter(is_set)?);
        Some(Container { name: whole.name, resources, ..Container::default() })
    });
    reduced.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_comes_back_with_all_that_is_read_of_it() {
        let ended =
            json!({"containerID": "c", "exitCode": 9, "finishedAt": "2026-01-02T03:04:05Z"});
        let mut read = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "uid": "u"},
            "spec": {"nodeName": "m", "terminationGracePeriodSeconds": 90, "containers": [
                {"name": "node", "resources": {"limits": {"memory": "1Gi"}}}]},
            "status": {"podIP": "10.0.0.1", "containerStatuses": [{"name": "node", "ready": false,
                "image": "", "imageID": "", "restartCount": 1, "state": {"terminated": ended}}]},
        });
        let expected: Pod = serde_json::from_value(read.clone()).unwrap();
        read["spec"]["containers"][0]["image"] = json!("nobody reads it");
        let kept = Entry::<Pod>::new(serde_json::from_value(read).unwrap());
        assert_eq!(*kept.object().unwrap(), expected);
    }
}
