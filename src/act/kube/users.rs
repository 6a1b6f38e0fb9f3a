//! Performs the steps about RedisUsers.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ApiResource, Patch, PostParams};
use kube::{Api, Resource};
use serde_json::json;

use super::{ActError, api_error, apply, merging, put, read_sources, within};
use crate::api::{FIELD_MANAGER, RedisUser};
use crate::observe::{connection, users};
use crate::plan::UserStep;
use crate::resources::users_name;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// A Secret is read again even after an error, because the write may have happened.
pub(crate) async fn perform(
    ctx: &OperatorContext,
    key: &ClusterKey,
    control_password: Option<&str>,
    step: &UserStep,
) -> Result<(), ActError> {
    let api = Api::<Secret>::namespaced(ctx.client.clone(), &key.namespace);
    let what = || step.to_string();
    let (name, patch) = match step {
        UserStep::Status { name, uid, status } => {
            let manifest = json!({
                "apiVersion": RedisUser::api_version(&()), "kind": RedisUser::kind(&()),
                "metadata": {"name": name, "uid": uid}, "status": status,
            });
            let resource = ApiResource::erase::<RedisUser>(&());
            let written = apply(ctx, key, &resource, name, &manifest, Some("status"), &what).await;
            return written.map(|user| put(&ctx.shelves.users.objects, key, user));
        }
        UserStep::Record { files, resource_version } => {
            ctx.shelves.note_written(key);
            let metadata = json!({"resourceVersion": resource_version});
            (users_name(&key.name), json!({"metadata": metadata, "stringData": files}))
        }
        UserStep::Publish { uid, version, secret, resource_version } => {
            ctx.shelves.users.secrets().entry(key.clone()).or_default().remove(uid);
            let (name, rendered) = (&secret.object.name, &secret.object.manifest);
            let found = within(&what, api.get_opt(name)).await?;
            let old = found.and_then(|secret| secret.data).unwrap_or_default();
            let mut values = read_sources(&api, secret, &what).await?;
            let derived = control_password.map(|it| users::password(it, uid, *version));
            let passwords = [derived.map(|it| ByteString(it.into())), old.get("password").cloned()];
            let Some(data) = passwords.into_iter().flatten().find_map(|password| {
                values.insert("password".to_owned(), password);
                connection::filled(&rendered["stringData"], values.clone())
            }) else {
                // The next reconcile reads the sources again.
                ctx.shelves.note_written(key);
                return Ok(());
            };
            let mut body = json!({"metadata": rendered["metadata"], "data": data});
            if resource_version.is_null() {
                body["type"] = rendered["type"].clone();
                let new = serde_json::from_value(body)
                    .map_err(|e| api_error(&what, kube::Error::SerdeError(e)))?;
                let params =
                    PostParams { field_manager: Some(FIELD_MANAGER.into()), dry_run: false };
                return within(&what, api.create(&params, &new)).await.map(drop);
            }
            for entry in old.keys() {
                body["data"][entry] = json!(data.get(entry));
            }
            body["metadata"]["resourceVersion"] = resource_version.clone();
            (name.clone(), body)
        }
    };
    within(&what, api.patch(&name, &merging(), &Patch::Merge(patch))).await.map(drop)
}
