//! The files that pods mount, and the default user's password in each pod.
//!
//! A node loads a changed file immediately, unless its kubelet is slow. Then it waits for a change
//! of the pod.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use holdfast::api::{SecretKey, SecretPurpose};
use holdfast::resources::{Kind, PasswordRecord};
use holdfast_wire::state::{NodeState, revision_of};
use serde_json::Value;

use super::{Pod, World};

type Objects = BTreeMap<(Kind, String), Value>;

/// The state of the kubelets, by pod UID.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mounts {
    /// The objects as a slow kubelet last saw them.
    pub(super) stale: BTreeMap<String, Rc<Objects>>,
    /// The annotation `holdfast.dev/refresh`.
    pub(super) annotations: BTreeMap<String, String>,
    /// The number of annotations that were written.
    pub(crate) refreshes: usize,
    /// The kubelets ignore changes of pods.
    pub(crate) is_stuck: bool,
}

pub(super) fn users_key() -> (Kind, String) {
    (Kind::Secret, "cache-users".to_owned())
}

pub(super) fn image_of(template: &Value) -> &str {
    template["spec"]["containers"][0]["image"].as_str().unwrap()
}

impl World {
    /// Existing pods keep their current files until they are annotated.
    pub(crate) fn slow_down_kubelets(&mut self) {
        let objects = Rc::new(self.objects.clone());
        let pods = self.pods.values();
        self.mounts.stale = pods.map(|pod| (pod.uid.clone(), Rc::clone(&objects))).collect();
    }

    pub(super) fn refresh_mounts(&mut self, uid: &str, attempt: &str) {
        self.mounts.annotations.insert(uid.to_owned(), format!("{attempt}/{}", self.now_ms));
        self.mounts.refreshes += 1;
        if !self.mounts.is_stuck {
            self.mounts.stale.remove(uid);
        }
    }

    pub(crate) fn password_record(&self) -> Option<PasswordRecord> {
        PasswordRecord::in_secret(self.objects.get(&users_key())?)
    }

    pub(super) fn objects_of(&self, name: &str) -> &Objects {
        let stale = self.pods.get(name).and_then(|pod| self.mounts.stale.get(&pod.uid));
        stale.map_or(&self.objects, |objects| objects)
    }

    /// The configuration file in this pod.
    pub(super) fn config_of(&self, name: &str) -> &str {
        let config = self.objects_of(name).get(&(Kind::ConfigMap, "cache-config".to_owned()));
        config.and_then(|live| live["data"]["holdfast.conf"].as_str()).unwrap_or_default()
    }

    pub(super) fn version_in(&self, name: &str) -> &'static str {
        let image = self.pods.get(name).map_or("", |pod| image_of(&pod.template));
        let version = image.rsplit_once(':').and_then(|(_, tag)| self.versions_by_tag.get(tag));
        version.copied().unwrap_or(env!("CARGO_PKG_VERSION"))
    }

    /// The fields of a node's state that come from its mounted files.
    pub(super) fn state_of_files(&self, name: &str) -> NodeState {
        let pod = self.pods.get(name);
        let users = self.objects_of(name).get(&users_key()).unwrap_or(&Value::Null);
        let revision = |text: &Value| revision_of(text.as_str().unwrap_or_default()).to_owned();
        let list = PasswordRecord::in_secret(users).unwrap_or_default().list;
        NodeState {
            version: self.version_in(name).to_owned(),
            users_revision: revision(&users["stringData"]["users.acl"]),
            users_fault: self.users_fault(name),
            config_revision: revision_of(self.config_of(name)).to_owned(),
            passwords_revision: list.revision,
            password_digest: pod.and_then(|pod| self.password_in(pod)).unwrap_or_default(),
            ..NodeState::default()
        }
    }

    /// The digest of a generated password is the name of its Secret.
    pub(super) fn password_facts(&self) -> BTreeMap<SecretKey, String> {
        let key = |name: &str, key: &str| SecretKey { name: name.to_owned(), key: key.to_owned() };
        let generated = SecretPurpose::ALL.into_iter().filter_map(|purpose| {
            let name = purpose.secret_name("cache");
            let exists = self.objects.contains_key(&(Kind::Secret, name.clone()));
            exists.then(|| (key(&name, purpose.key()), name))
        });
        let own = self.passwords.iter().map(|(name, sum)| (key(name, "password"), sum.clone()));
        generated.chain(own).collect()
    }

    /// The digest of the password in a pod's Secret or file. Files are in `passwords` by path.
    pub(crate) fn password_in(&self, pod: &Pod) -> Option<String> {
        let spec = &pod.template["spec"];
        let volume = spec["volumes"].as_array()?.iter().find(|one| one["name"] == "default-user");
        let name = match volume {
            Some(volume) => &volume["secret"]["secretName"],
            None => {
                let args = spec["containers"][0]["args"].as_array()?.iter();
                args.skip_while(|arg| *arg != "--requirepass-file").nth(1)?
            }
        };
        let name = name.as_str().filter(|name| !name.is_empty())?;
        Some(self.passwords.get(name).map_or(name, String::as_str).to_owned())
    }

    /// While pods have different passwords, the list must have each without an expiry. A password
    /// in a file is exempt, because it is listed only after a node has reported it.
    pub(super) fn check_passwords(&mut self) {
        let pods = self.pods.values().filter(|pod| !pod.container.running_id.is_empty());
        let own: BTreeSet<String> = pods.filter_map(|pod| self.password_in(pod)).collect();
        if own.len() < 2 {
            return;
        }
        let list = self.password_record().unwrap_or_default().list;
        for digest in own.iter().filter(|digest| !digest.starts_with('/')) {
            let mut valid = list.default_user.iter().filter(|one| one.until_ms.is_none());
            if !list.is_switching || !valid.any(|one| one.digest() == digest) {
                self.violations.push(format!("some pods reject the password {digest}"));
            }
        }
    }

    /// The users Secret without expiry times and what is derived from them.
    pub(crate) fn users_secret_without_times(&self) -> String {
        let Some(live) = self.objects.get(&users_key()) else { return String::new() };
        let mut record = self.password_record().unwrap();
        record.list.revision.clear();
        for password in &mut record.list.default_user {
            password.until_ms = password.until_ms.and(Some(0));
        }
        let owners = &live["metadata"]["ownerReferences"];
        format!("{} {owners} {record:?}", live["stringData"]["users.acl"])
    }
}
