//! RedisUsers and their Secrets. Every running node must accept each password that was handed out.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast::api::RedisUser;
use holdfast::facts::{UserFacts, UserSecret};
use holdfast::plan::UserStep;
use holdfast::resources::accounts::Account;
use serde_json::{Value, json};

use super::World;
use super::mounts::users_key;

#[derive(Clone, Debug, Default)]
pub(crate) struct Users {
    /// By name, which is also the uid.
    pub(crate) objects: BTreeMap<String, RedisUser>,
    pub(crate) secrets: BTreeMap<String, UserSecret>,
    pub(crate) is_unlisted: bool,
    /// Stands for the control password.
    pub(crate) seed: &'static str,
    /// By uid and digest, when the overlap ends. A test that revokes a user removes its entries.
    pub(crate) handed_out: BTreeMap<(String, String), i64>,
}

impl World {
    /// Creates a RedisUser, or replaces these fields of its spec.
    pub(crate) fn put_user(&mut self, name: &str, fields: Value) {
        let created = k8s_openapi::jiff::Timestamp::from_millisecond(self.now_ms).unwrap();
        let metadata = json!({"name": name, "uid": name, "creationTimestamp": created.to_string()});
        let new = json!({"metadata": metadata, "spec": {"cluster": "cache", "rules": "+get"}});
        let mut user = self.users.objects.get(name).map_or(new, |old| json!(old));
        user["spec"].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        user["metadata"]["generation"] = json!(self.fresh());
        self.users.objects.insert(name.to_owned(), serde_json::from_value(user).unwrap());
    }

    pub(crate) fn delete_user(&mut self, name: &str) {
        self.users.objects.remove(name);
        self.users.secrets.remove(name);
        self.users.handed_out.retain(|(uid, _), _| uid != name);
    }

    /// The reason of its condition, and the password in its Secret.
    pub(crate) fn user_state(&self, name: &str) -> String {
        let status = self.users.objects[name].status.as_ref().unwrap();
        let password = self.user_secret(name)["stringData"]["password"].as_str();
        format!("{} {}", status.conditions[0].reason, password.unwrap_or("-"))
    }

    pub(crate) fn users_file(&self, pod: &str) -> &str {
        let live = self.objects_of(pod).get(&users_key());
        live.and_then(|live| live["stringData"]["users.acl"].as_str()).unwrap_or_default()
    }

    /// The nodes of the previous release stand for any that lack a category.
    pub(super) fn users_fault(&self, pod: &str) -> String {
        let lines = self.users_file(pod).lines().enumerate();
        let faulty =
            lines.filter(|(_, line)| line.contains("@search") && self.version_in(pod) == "0.4.0");
        faulty
            .map(|(number, _)| format!("users.acl:{number}: Error."))
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn user_secret(&self, uid: &str) -> &Value {
        if let Some(UserSecret::Own(live)) = self.users.secrets.get(uid) {
            live
        } else {
            &Value::Null
        }
    }

    pub(super) fn user_facts(&self) -> UserFacts {
        if self.users.is_unlisted {
            return UserFacts::default();
        }
        let accounts = self.objects.get(&users_key()).map_or_default(Account::in_secret);
        let objects = self.users.objects.values().cloned().map(Arc::new);
        let mut facts = UserFacts::listed(objects.collect(), &accounts);
        facts
            .secrets
            .extend(self.users.objects.keys().map(|uid| (uid.clone(), UserSecret::Missing)));
        facts.secrets.extend(self.users.secrets.clone());
        facts.derive(&accounts, |uid, version| format!("{}{uid}{version}", self.users.seed));
        facts
    }

    pub(super) fn carry_out_for_user(&mut self, step: &UserStep) -> Result<(), String> {
        let version = json!(self.fresh().to_string());
        let require = |live: &Value, version: &Value| {
            (live["metadata"]["resourceVersion"] == *version).then_some(()).ok_or("conflict")
        };
        match step {
            UserStep::Status { name, status, .. } => {
                self.users.objects.get_mut(name).ok_or("gone")?.status = Some(status.clone());
            }
            UserStep::Record { files, resource_version } => {
                let older = self.mounts.stale.clone();
                self.slow_down_kubelets();
                self.mounts.stale.extend(older);
                let live = self.objects.get_mut(&users_key()).ok_or("gone")?;
                require(live, resource_version)?;
                live["metadata"]["resourceVersion"] = version;
                live["stringData"]
                    .as_object_mut()
                    .unwrap()
                    .extend(files.as_object().unwrap().clone());
            }
            UserStep::Publish { uid, secret, resource_version, .. } => {
                require(self.user_secret(uid), resource_version)?;
                let overlap =
                    self.users.objects.get(uid).ok_or("gone")?.spec.rotation.overlap_seconds;
                let end_ms = self.now_ms + i64::from(overlap.unwrap_or(3600)) * 1000;
                let earlier = self.users.handed_out.iter_mut().filter(|(key, _)| key.0 == *uid);
                earlier.for_each(|(_, until_ms)| *until_ms = end_ms.min(*until_ms));
                let mut live = secret.object.manifest.clone();
                live["metadata"]["resourceVersion"] = version;
                let digest = live["stringData"]["password"].as_str().unwrap().to_owned();
                self.users.handed_out.insert((uid.clone(), digest), i64::MAX);
                self.users.secrets.insert(uid.clone(), UserSecret::Own(live));
                self.check_logins();
            }
        }
        Ok(())
    }

    pub(super) fn check_logins(&mut self) {
        for ((_, digest), _) in self.users.handed_out.iter().filter(|it| *it.1 > self.now_ms) {
            for (name, _) in self.pods.iter().filter(|it| !it.1.container.running_id.is_empty()) {
                if !self.users_file(name).contains(&format!(" #{digest} ")) {
                    self.violations.push(format!("{name} refuses the password {digest}"));
                }
            }
        }
    }
}
