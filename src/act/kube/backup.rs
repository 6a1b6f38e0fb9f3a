//! Performs the steps about backups.

use kube::api::{ApiResource, DeleteParams, Preconditions};
use kube::{Api, Resource};
use serde_json::json;

use super::{ActError, Deleted, apply, delete, put, within};
use crate::api::{LABEL_SCHEDULED, RedisBackup};
use crate::observe::Observation;
use crate::plan::BackupStep;
use crate::runtime::{OperatorContext, agent};

pub(super) async fn perform(
    ctx: &OperatorContext,
    observation: &Observation,
    step: &BackupStep,
) -> Result<(), ActError> {
    let (key, what) = (&observation.key, || step.to_string());
    let (name, mut manifest, subresource) = match step {
        BackupStep::Instruct(ip, instructions) => {
            let password = observation.control_password.as_deref().unwrap_or_default();
            let answer = agent::exchange(ip, password, Some(instructions)).await;
            return answer.map(drop).map_err(|source| ActError::Agent { what: what(), source });
        }
        BackupStep::ReplaceAgent(name, uid) => {
            let is_stranded = observation.observed.placement.overdue_pods.contains(uid);
            let how = Deleted::Pod(is_stranded.then_some(0));
            return delete(ctx, key, how, name, uid, &what).await;
        }
        BackupStep::Delete(name, uid) => {
            let api = Api::<RedisBackup>::namespaced(ctx.client.clone(), &key.namespace);
            let only = Preconditions { uid: Some(uid.clone()), resource_version: None };
            return within(&what, api.delete(name, &DeleteParams::default().preconditions(only)))
                .await
                .map(drop);
        }
        // It has no owner, so that it outlives its cluster.
        BackupStep::Create(name) => {
            let metadata = json!({"labels": {LABEL_SCHEDULED: "true"}});
            (name, json!({"metadata": metadata, "spec": {"cluster": key.name}}), None)
        }
        BackupStep::Status(name, uid, status) => {
            (name, json!({"metadata": {"uid": uid}, "status": status}), Some("status"))
        }
    };
    manifest["apiVersion"] = json!(RedisBackup::api_version(&()));
    manifest["kind"] = json!(RedisBackup::kind(&()));
    manifest["metadata"]["name"] = json!(name);
    let resource = ApiResource::erase::<RedisBackup>(&());
    put(
        &ctx.shelves.backups,
        key,
        apply(ctx, key, &resource, name, &manifest, subresource, &what).await?,
    );
    Ok(())
}
