//! What RedisUsers add to the users Secret, and their own connection Secrets.
//!
//! ```text
//!   # revision SPEC+ACCOUNTS      users.acl
//!   user app on ...               from spec.auth.users
//!
//!   user orders on ...            from the accounts, which are stored beside it in the same write
//! ```

use std::collections::BTreeMap;

use kube::{Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::object::hash;
use super::{Connection, Kind, Object, users};
use crate::api::RedisUser;

pub(super) const KEY: &str = "accounts.json";

/// Annotation of a RedisUser's Secret with the version of its password.
pub(crate) const ANNOTATION_VERSION: &str = "holdfast.dev/password-version";

/// What the operator has decided about one RedisUser. It holds the user name until it is dropped.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Account {
    /// Of the RedisUser. Empty while the nodes have yet to remove a former one.
    pub uid: String,
    /// The name with which clients log in.
    pub username: String,
    /// The value of `spec.rules` that is in force. Without one, the nodes do not have the user.
    pub rules: Option<String>,
    /// The last such value that every node has loaded.
    pub proven_rules: Option<String>,
    /// The hash of the last line that every node has loaded.
    pub proven_line: u64,
    /// By the hash of granted rules, the version of a node that has rejected them.
    pub rejected: BTreeMap<u64, String>,
    /// On its way to the nodes, and then to the Secret.
    pub next: Option<Password>,
    /// Seen in the Secret.
    pub current: Option<Password>,
    /// In their overlap.
    pub previous: Vec<Password>,
}

/// One password of an account.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Password {
    /// Counts the account's passwords.
    pub version: i64,
    /// Its SHA-256, as the nodes get it.
    pub digest: String,
    /// The highest `spec.rotation.request` when it was made.
    pub request: i64,
    /// When it became the current or a previous one.
    pub since_ms: i64,
}

impl Account {
    /// The accounts in a users Secret whose files are under `stringData`.
    pub fn in_secret(live: &Value) -> Vec<Self> {
        serde_json::from_str(live["stringData"][KEY].as_str().unwrap_or("[]")).unwrap_or_default()
    }

    /// Whether it has, or had, usable rules.
    pub(crate) fn is_used(&self) -> bool {
        self.rules.is_some() || self.current.is_some()
    }

    pub(crate) fn line(&self, granted: &str) -> Option<String> {
        let passwords = self.previous.iter().chain(&self.current).chain(&self.next);
        let digests: Vec<_> = passwords.map(|one| format!("#{}", one.digest)).collect();
        let line = || format!("user {} on {} {granted}", self.username, digests.join(" "));
        (!digests.is_empty()).then(line)
    }

    pub(crate) fn next_version(&self, user: &RedisUser) -> i64 {
        let reported = user.status.as_ref().and_then(|status| status.password_version);
        self.current.as_ref().map(|one| one.version).max(reported).unwrap_or(0).saturating_add(1)
    }
}

/// The part of a revision that is about `spec.auth.users`.
pub(crate) fn spec_revision(revision: &str) -> &str {
    revision.split('+').next().unwrap_or_default()
}

/// The file of users without the accounts.
pub(crate) fn spec_users(text: &str) -> String {
    let Some((first, rest)) = text.split_once('\n') else { return text.to_owned() };
    let lines: String = rest.split_inclusive('\n').take_while(|line| *line != "\n").collect();
    format!("{}\n{lines}", spec_revision(first))
}

/// The entries of the users Secret that these accounts and their lines change.
pub(crate) fn files(spec_users: &str, accounts: &[Account], lines: &[String]) -> Value {
    let (first, rest) = spec_users.split_once('\n').unwrap_or(("# revision ", ""));
    let text = match lines {
        [] => spec_users.to_owned(),
        _ => format!("{first}+{}\n{rest}\n{}\n", hash(&json!(lines)), lines.join("\n")),
    };
    json!({ users::KEY: text, KEY: json!(accounts).to_string() })
}

/// A RedisUser's Secret, from a connection Secret without credentials.
pub(crate) fn secret(address: &Connection, user: &RedisUser, password: &Password) -> Connection {
    let (name, mut manifest) = (user.secret_name(), address.object.manifest.clone());
    manifest["metadata"] = json!({
        "name": name,
        "namespace": user.namespace(),
        "labels": {"app.kubernetes.io/managed-by": "holdfast"},
        "annotations": { ANNOTATION_VERSION: password.version.to_string() },
        "ownerReferences": [{
            "apiVersion": RedisUser::api_version(&()), "kind": RedisUser::kind(&()),
            "name": user.name_any(), "uid": user.id(), "controller": true,
        }],
    });
    manifest["stringData"]["username"] = json!(user.username());
    manifest["stringData"]["password"] = json!(password.digest);
    let object = Object::new(Kind::Secret, name, manifest);
    Connection { object, sources: address.sources.clone() }
}

/// The password in such a Secret.
pub(crate) fn password_in(live: &Value) -> Option<Password> {
    let version = live["metadata"]["annotations"][ANNOTATION_VERSION].as_str()?.parse().ok()?;
    let digest = live["stringData"]["password"].as_str()?.to_owned();
    Some(Password { version, digest, ..Password::default() })
}
