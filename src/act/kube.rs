//! Writes to the API server.
//!
//! Objects are written by forced server-side apply, with one field manager and at one call site.
//! The operator owns the fields that it renders, and leaves all others alone. A deletion has the
//! observed uid as its precondition. Each response goes into the cache at once, so that the next
//! reconcile sees the write.

mod backup;
mod last_save;
mod owners;
pub(super) mod users;

use std::time::Duration;

use ::kube::api::{
    ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions,
};
use ::kube::{Api, Resource, ResourceExt};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use tokio::time::timeout;

use super::effect::{finalizers, recorded};
use super::{ActError, Effect};
use crate::api::{FIELD_MANAGER, LABEL_ROLE, RedisCluster, RedisClusterStatus, SecretPurpose};
use crate::observe::{Observation, connection};
use crate::plan::{MetadataPatch, Resize, ResizeStage, Step};
use crate::resources::{Connection, Kind, Object, secret};
use crate::runtime::OperatorContext;
use crate::runtime::cache::entry::Cacheable;
use crate::runtime::cache::{Cache, ClusterKey};
use crate::validate::validate;
use last_save::delete_pod;
use owners::{attach, owner};

/// Longest wait for one answer of the API server.
const API_DEADLINE: Duration = Duration::from_secs(5);

/// Random bytes in a password; it has twice as many characters.
const PASSWORD_BYTES: usize = 24;

#[derive(Clone, Copy)]
enum Deleted {
    Rendered(Kind),
    /// With these seconds of grace, instead of the pod's own.
    Pod(Option<u32>),
    Volume,
    /// A StatefulSet, but not its pods.
    StatefulSetOnly,
}

/// Carries out a step that is not for nodes. The match is exhaustive, so that no step is forgotten.
pub(super) async fn perform(
    ctx: &OperatorContext,
    observation: &Observation,
    step: &Step,
) -> Result<(), ActError> {
    let (key, cluster, what) = (&observation.key, &observation.object, || step.to_string());
    let delete = |kind, name, uid| delete(ctx, key, kind, name, uid, &what);
    match step {
        Step::Record(carried) => write_status(ctx, observation, &recorded(cluster, carried)).await,
        Step::Apply(object) => apply_rendered(ctx, key, object, &what).await,
        Step::ApplyConnection(secret) => apply_connection(ctx, key, secret, &what).await,
        Step::LabelRole { pod, uid, role } => label(ctx, key, pod, uid, role, &what).await,
        Step::AttachPod { name, uid, set, set_uid } => {
            attach(ctx, key, (name, uid), (set, set_uid), &what).await
        }
        Step::PatchMetadata(patch) => patch_child(ctx, key, patch, &what).await.map(drop),
        Step::Resize(change) => resize(ctx, key, change, &what).await,
        Step::RefreshMounts { pod, uid, attempt } => {
            refresh(ctx, key, pod, uid, attempt, &what).await
        }
        Step::CreateSecret(purpose) => create_secret(ctx, observation, key, *purpose, &what).await,
        Step::SetOwner { kind, name, uid, is_owned } => {
            patch_rendered(ctx, key, *kind, name, owner(cluster, uid, *is_owned), &what).await
        }
        Step::GrowVolume { name, uid, size } => grow(ctx, key, name, uid, size, &what).await,
        Step::PatchStatefulSet(patch) => {
            last_save::before_patch(ctx, observation, patch, &what).await?;
            patch_rendered(ctx, key, Kind::StatefulSet, &patch.name, patch.body(), &what).await
        }
        Step::AddFinalizer | Step::RemoveFinalizer => {
            let finalizers = serde_json::json!({ "finalizers": finalizers(cluster, step) });
            patch_metadata(ctx, observation, key, finalizers, &what).await
        }
        Step::Annotate { name, value } => {
            let annotations = serde_json::json!({ "annotations": { *name: value } });
            patch_metadata(ctx, observation, key, annotations, &what).await
        }
        Step::DeleteObject { kind, name, uid } => delete(Deleted::Rendered(*kind), name, uid).await,
        Step::DeleteStatefulSet { name, uid } => {
            delete(Deleted::Rendered(Kind::StatefulSet), name, uid).await
        }
        Step::OrphanPods { name, uid } => delete(Deleted::StatefulSetOnly, name, uid).await,
        Step::DeletePod { name, uid, .. } => delete_pod(ctx, observation, name, uid, &what).await,
        Step::ForceDeletePod { name, uid, .. } => delete(Deleted::Pod(Some(0)), name, uid).await,
        Step::DeleteVolume { name, uid } => delete(Deleted::Volume, name, uid).await,
        Step::Backup(step) => backup::perform(ctx, observation, step).await,
        Step::User(step) => users::perform(ctx, key, password(observation), step).await,
        Step::Adopt { .. }
        | Step::Meet { .. }
        | Step::Forget { .. }
        | Step::GiveUp { .. }
        | Step::FreeSlots { .. }
        | Step::Abandon { .. }
        | Step::AcceptLoss { .. }
        | Step::Seal { .. }
        | Step::Promote { .. }
        | Step::SetVoters { .. }
        | Step::SetConfigEpoch { .. }
        | Step::AddSlots { .. }
        | Step::Replicate { .. }
        | Step::Failover { .. }
        | Step::DeclareDead { .. }
        | Step::Release { .. }
        | Step::SetZone { .. }
        | Step::TellExternal { .. }
        | Step::MigrateSlots { .. }
        | Step::RepairSlots { .. }
        | Step::CancelMigrations { .. } => Err(ActError::Unreachable { what: what() }),
    }
}

fn password(observation: &Observation) -> Option<&str> {
    observation.control_password.as_deref()
}

pub(super) async fn write_status(
    ctx: &OperatorContext,
    Observation { key, object, .. }: &Observation,
    status: &RedisClusterStatus,
) -> Result<(), ActError> {
    let mut manifest = serde_json::json!({
        "apiVersion": RedisCluster::api_version(&()),
        "kind": RedisCluster::kind(&()),
        "metadata": { "name": key.name, "uid": object.uid() },
        "status": status,
    });
    if crate::report::Fleet::needs_version(object, status) {
        // This reconcile may have written the object already. A start tolerates no edit at all.
        let cached = ctx.shelves.clusters.get(key, &key.name);
        let update = |it: &RedisCluster| it.status.as_ref()?.fleet_update.clone();
        let keeps_image = object.status.iter().all(|old| old.node_image == status.node_image);
        let cached = cached.as_ref().filter(|it| {
            update(it) == update(object) && (keeps_image || status.fleet_update.is_none())
        });
        manifest["metadata"]["resourceVersion"] =
            cached.unwrap_or(object).resource_version().into();
    }
    let resource = ApiResource::erase::<RedisCluster>(&());
    let what = || Effect::Status(status).to_string();
    let mut written = apply(ctx, key, &resource, &key.name, &manifest, Some("status"), &what).await;
    // An older CRD must not freeze the rest of the status. No update starts without this field.
    if written.as_ref().is_err_and(|e| e.cause().contains("fleetUpdate: field not declared"))
        && object.status.iter().all(|old| old.fleet_update.is_none())
    {
        tracing::warn!("Fleet updates need a newer CRD of RedisCluster; upgrade it.");
        manifest["status"] =
            serde_json::json!(RedisClusterStatus { fleet_update: None, ..status.clone() });
        written = apply(ctx, key, &resource, &key.name, &manifest, Some("status"), &what).await;
    }
    put(&ctx.shelves.clusters, key, written?);
    Ok(())
}

async fn grow(
    ctx: &OperatorContext,
    key: &ClusterKey,
    claim: &str,
    uid: &str,
    size: &str,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let spec = serde_json::json!({ "resources": { "requests": { "storage": size } } });
    let patch = serde_json::json!({ "metadata": { "uid": uid }, "spec": spec });
    let api = Api::<PersistentVolumeClaim>::namespaced(ctx.client.clone(), &key.namespace);
    let grown = within(what, api.patch(claim, &merging(), &Patch::Merge(&patch))).await?;
    ctx.shelves.volumes.put(key, grown);
    Ok(())
}

async fn label(
    ctx: &OperatorContext,
    key: &ClusterKey,
    pod: &str,
    uid: &str,
    role: &str,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let manifest = serde_json::json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": pod, "uid": uid, "labels": { LABEL_ROLE: role } },
    });
    let resource = ApiResource::erase::<Pod>(&());
    let labelled = apply(ctx, key, &resource, pod, &manifest, None, what).await?;
    put(&ctx.shelves.pods, key, labelled);
    Ok(())
}

/// A merge patch, because an apply by this field manager would remove the role label.
async fn refresh(
    ctx: &OperatorContext,
    key: &ClusterKey,
    pod: &str,
    uid: &str,
    attempt: &str,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let value = format!("{attempt}/{}", crate::runtime::now_ms());
    let annotations = serde_json::json!({ crate::api::ANNOTATION_REFRESH: value });
    let patch = serde_json::json!({"metadata": {"uid": uid, "annotations": annotations}});
    let api = Api::<Pod>::namespaced(ctx.client.clone(), &key.namespace);
    let annotated = within(what, api.patch(pod, &merging(), &Patch::Merge(&patch))).await?;
    ctx.shelves.pods.put(key, annotated);
    Ok(())
}

async fn apply_rendered(
    ctx: &OperatorContext,
    key: &ClusterKey,
    object: &Object,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let resource = object.kind.resource();
    let applied = apply(ctx, key, &resource, &object.name, &object.manifest, None, what).await;
    match (applied, object.kind.comes_with()) {
        (Err(e), Some(add_on)) if code_of(&e) == Some(404) => {
            Err(ActError::NotInstalled { what: what(), add_on })
        }
        (applied, _) => applied.map(|applied| update_cache(ctx, key, object.kind, applied)),
    }
}

async fn read_sources(
    api: &Api<Secret>,
    Connection { sources, .. }: &Connection,
    what: &impl Fn() -> String,
) -> Result<connection::Data, ActError> {
    let mut values = connection::Data::new();
    for (entry, source) in sources {
        let secret = within(what, api.get_opt(&source.name)).await?;
        let value = secret.and_then(|secret| secret.data?.remove(&source.key));
        values.extend(value.map(|value| ((*entry).to_owned(), value)));
    }
    Ok(values)
}

async fn apply_connection(
    ctx: &OperatorContext,
    key: &ClusterKey,
    secret: &Connection,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let values = read_sources(&api, secret, what).await?;
    let mut object = secret.object.clone();
    let entries = object.manifest.as_object_mut().and_then(|all| all.remove("stringData"));
    let Some(data) = connection::filled(&entries.unwrap_or_default(), values) else {
        // The next reconcile reads the sources again.
        ctx.shelves.note_written(key);
        return Ok(());
    };
    // An apply removes entries only from `data`, not from `stringData`.
    object.manifest["data"] = serde_json::json!(data);
    apply_rendered(ctx, key, &object, what).await
}

async fn patch_rendered(
    ctx: &OperatorContext,
    key: &ClusterKey,
    kind: Kind,
    name: &str,
    patch: serde_json::Value,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let api = Api::namespaced_with(ctx.client.clone(), &key.namespace, &kind.resource());
    let patched = within(what, api.patch(name, &merging(), &Patch::Merge(patch))).await?;
    update_cache(ctx, key, kind, patched);
    Ok(())
}

/// The one call site of server-side apply.
async fn apply(
    ctx: &OperatorContext,
    key: &ClusterKey,
    resource: &ApiResource,
    name: &str,
    manifest: &serde_json::Value,
    subresource: Option<&str>,
    what: &impl Fn() -> String,
) -> Result<DynamicObject, ActError> {
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &key.namespace, resource);
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let patch = Patch::Apply(manifest);
    match subresource {
        None => within(what, api.patch(name, &params, &patch)).await,
        Some(sub) => within(what, api.patch_subresource(sub, name, &params, &patch)).await,
    }
}

/// A Secret that exists is left alone: its password may be in use.
async fn create_secret(
    ctx: &OperatorContext,
    observation: &Observation,
    key: &ClusterKey,
    purpose: SecretPurpose,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let Ok(cluster) = validate(&observation.object, &ctx.defaults) else {
        // Nothing is planned for an object that is not valid.
        return Ok(());
    };
    let mut bytes = [0; PASSWORD_BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|e| ActError::NoRandomness { what: what(), reason: e.to_string() })?;
    let password = bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"));
    let manifest = secret(&cluster, purpose, &password).manifest;
    let fresh: Secret = serde_json::from_value(manifest)
        .map_err(|e| api_error(what, ::kube::Error::SerdeError(e)))?;
    let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let params =
        PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    match within(what, api.create(&params, &fresh)).await {
        Ok(_) => Ok(()),
        Err(e) if code_of(&e) == Some(409) => Ok(()),
        Err(e) => Err(e),
    }
}

async fn delete(
    ctx: &OperatorContext,
    key: &ClusterKey,
    kind: Deleted,
    name: &str,
    uid: &str,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let usual = DeleteParams::background();
    let (resource, params) = match kind {
        Deleted::Rendered(kind) => (kind.resource(), usual),
        Deleted::Pod(grace_period_seconds) => {
            (ApiResource::erase::<Pod>(&()), DeleteParams { grace_period_seconds, ..usual })
        }
        Deleted::Volume => (ApiResource::erase::<PersistentVolumeClaim>(&()), usual),
        Deleted::StatefulSetOnly => (Kind::StatefulSet.resource(), DeleteParams::orphan()),
    };
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &key.namespace, &resource);
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    let params = params.preconditions(preconditions);
    if matches!(kind, Deleted::Rendered(kind) if kind.comes_with().is_some()) {
        ctx.shelves.note_written(key);
    }
    match within(what, api.delete(name, &params)).await {
        Ok(_) => Ok(()),
        Err(e) if code_of(&e) == Some(404) => Ok(()),
        Err(e) => Err(e),
    }
}

/// Patches the RedisCluster's metadata, only if its resource version is unchanged. The finalizers
/// are written as a whole list, and an annotation may have been given another value meanwhile.
async fn patch_metadata(
    ctx: &OperatorContext,
    observation: &Observation,
    key: &ClusterKey,
    mut metadata: serde_json::Value,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let api: Api<RedisCluster> = Api::namespaced(ctx.client.clone(), &key.namespace);
    if let Some(fields) = metadata.as_object_mut() {
        fields.insert("uid".to_owned(), observation.object.uid().into());
        fields.insert("resourceVersion".to_owned(), observation.object.resource_version().into());
    }
    let patch = serde_json::json!({ "metadata": metadata });
    let written = within(what, api.patch(&key.name, &merging(), &Patch::Merge(&patch))).await?;
    ctx.shelves.clusters.put(key, written);
    Ok(())
}

/// Patches the labels and annotations of the pod or claim with this uid. Returns a pod's version.
async fn patch_child(
    ctx: &OperatorContext,
    key: &ClusterKey,
    change: &MetadataPatch,
    what: &impl Fn() -> String,
) -> Result<Option<String>, ActError> {
    let MetadataPatch { is_claim, name, uid, labels, annotations } = change;
    let metadata = serde_json::json!({"uid": uid, "labels": labels, "annotations": annotations});
    let (params, patch) = (merging(), Patch::Merge(serde_json::json!({ "metadata": metadata })));
    if *is_claim {
        let api = Api::<PersistentVolumeClaim>::namespaced(ctx.client.clone(), &key.namespace);
        ctx.shelves.volumes.put(key, within(what, api.patch(name, &params, &patch)).await?);
        Ok(None)
    } else {
        let api = Api::<Pod>::namespaced(ctx.client.clone(), &key.namespace);
        let pod = within(what, api.patch(name, &params, &patch)).await?;
        let version = pod.resource_version();
        ctx.shelves.pods.put(key, pod);
        Ok(version)
    }
}

/// Records the stage on the pod. A request follows, unless the pod has changed in between.
async fn resize(
    ctx: &OperatorContext,
    key: &ClusterKey,
    Resize { stage, patch }: &Resize,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let version = patch_child(ctx, key, patch, what).await?;
    let ResizeStage::Request(resources) = stage else { return Ok(()) };
    let request = Patch::Strategic(serde_json::json!({
        "metadata": {"resourceVersion": version},
        "spec": {"containers": [{"name": "node", "resources": resources}]},
    }));
    let api = Api::<Pod>::namespaced(ctx.client.clone(), &key.namespace);
    let pod =
        within(what, api.patch_subresource("resize", &patch.name, &merging(), &request)).await?;
    ctx.shelves.pods.put(key, pod);
    Ok(())
}

fn merging() -> PatchParams {
    PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() }
}

/// Writes an applied object to the cache without waiting for the watch.
fn update_cache(ctx: &OperatorContext, key: &ClusterKey, kind: Kind, object: DynamicObject) {
    let caches = &ctx.shelves;
    match kind {
        Kind::ServiceAccount => put(&caches.accounts, key, object),
        Kind::ConfigMap => put(&caches.config_maps, key, object),
        Kind::Service => put(&caches.services, key, object),
        Kind::NetworkPolicy => put(&caches.network_policies, key, object),
        Kind::PodDisruptionBudget => put(&caches.budgets, key, object),
        Kind::Deployment => put(&caches.deployments, key, object),
        Kind::StatefulSet => put(&caches.stateful_sets, key, object),
        Kind::Secret | Kind::Certificate | Kind::PodMonitor => caches.note_written(key),
    }
}

fn put<K: Cacheable>(cache: &Cache<K>, key: &ClusterKey, object: DynamicObject) {
    // An object that cannot be parsed is left to the watch, which reports the error.
    if let Ok(typed) = object.try_parse::<K>() {
        cache.put(key, typed);
    }
}

pub(super) async fn within<T>(
    what: &impl Fn() -> String,
    call: impl Future<Output = ::kube::Result<T>>,
) -> Result<T, ActError> {
    match timeout(API_DEADLINE, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(e)) => Err(api_error(what, e)),
        Err(_) => Err(ActError::Deadline { what: what() }),
    }
}

fn api_error(what: &impl Fn() -> String, source: ::kube::Error) -> ActError {
    ActError::Api { what: what(), source: Box::new(source) }
}

fn code_of(e: &ActError) -> Option<u16> {
    match e {
        ActError::Api { source, .. } => match source.as_ref() {
            ::kube::Error::Api(status) => Some(status.code),
            _ => None,
        },
        _ => None,
    }
}
