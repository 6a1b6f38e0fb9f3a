//! The Secret with the users other than `default`, and with the password list. Nodes reload it.
//!
//! It holds password digests, the form in which the node stores passwords. Each of its files has
//! a revision, which a node reports after loading it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use holdfast_wire::passwords::PasswordList;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::object::hash;
use super::{Kind, Object, common_labels, metadata};
use crate::api::SecretKey;
use crate::validate::{PasswordSource, ValidatedCluster};

/// The SHA-256 of a password in 64 hexadecimal digits, as the node's ACL stores it. A password that
/// ends in a line break has two, separated by a space: without the line break, then with it.
pub(crate) type PasswordDigest = String;

/// Its key.
pub(super) const KEY: &str = "users.acl";

/// The key of the password list: [`KEY`] and the suffix that nodes look for.
const LIST_KEY: &str = "users.acl.passwords";

/// All keys.
#[cfg(feature = "client")]
pub(crate) const KEYS: [&str; 3] = [KEY, LIST_KEY, super::accounts::KEY];

/// The password list, with the fields that only the operator reads.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct PasswordRecord {
    /// Where new pods read the default user's password.
    pub source: PasswordSource,
    /// The digest of the password there; empty while it is unknown.
    pub current: String,
    /// What the nodes read.
    #[serde(flatten)]
    pub list: PasswordList,
}

impl PasswordRecord {
    /// The record in a users Secret whose files are under `stringData`.
    pub fn in_secret(live: &Value) -> Option<Self> {
        serde_json::from_str(live["stringData"][LIST_KEY].as_str()?).ok()
    }

    /// Whether the list has the password with this digest, expired or not.
    pub(crate) fn lists(&self, digest: &str) -> bool {
        self.list.default_user.iter().any(|password| password.digest() == digest)
    }

    /// Sets the revision after a change.
    pub(crate) fn revise(&mut self) {
        self.list.revision.clear();
        self.list.revision = hash(&json!(self.list));
    }
}

/// The file of users in such a Secret, or empty.
pub(crate) fn users_in(live: &Value) -> &str {
    live["stringData"][KEY].as_str().unwrap_or_default()
}

/// Name of the Secret.
pub(crate) fn users_name(cluster: &str) -> String {
    format!("{cluster}-users")
}

/// The file of users and its revision.
///
/// # Errors
/// The first reference to a password that is not there.
pub(crate) fn users_text(
    cluster: &ValidatedCluster,
    passwords: &BTreeMap<SecretKey, PasswordDigest>,
) -> Result<(String, String), SecretKey> {
    let mut lines = String::new();
    for user in &cluster.users {
        let _ = write!(lines, "user {} on", user.name);
        for reference in &user.password_secret_refs {
            let digests = passwords.get(reference).ok_or_else(|| reference.clone())?;
            for digest in digests.split(' ') {
                let _ = write!(lines, " #{digest}");
            }
        }
        let _ = writeln!(lines, " {}", user.rules.trim());
    }
    let revision = hash(&json!(lines));
    Ok((format!("# revision {revision}\n{lines}"), revision))
}

/// Adds the digests from the `standing` file to the users who now have only password files. Such a
/// user could not log in to a pod that does not mount those files yet.
pub(crate) fn with_former_digests(
    cluster: &ValidatedCluster,
    text: &str,
    standing: &str,
) -> String {
    let mut lines = text.split_once('\n').unwrap_or_default().1.to_owned();
    let in_files = cluster.users.iter().filter(|user| user.password_secret_refs.is_empty());
    for user in in_files.filter(|user| !user.password_files.is_empty() && text != standing) {
        let start = format!("user {} on", user.name);
        let rest = standing.lines().find_map(|line| line.strip_prefix(&format!("{start} ")));
        let tokens = rest.unwrap_or_default().split(' ');
        let digests: Vec<&str> = tokens.take_while(|token| token.starts_with('#')).collect();
        let kept = [&[start.as_str()], &digests[..]].concat().join(" ");
        let renew = |line: &str| match line.strip_prefix(&format!("{start} ")) {
            Some(rules) => format!("{kept} {rules}\n"),
            None => format!("{line}\n"),
        };
        lines = lines.lines().map(renew).collect();
    }
    if text.ends_with(&lines) {
        return text.to_owned();
    }
    format!("# revision {}\n{lines}", hash(&json!(lines)))
}

/// The Secret with these users and this password list.
pub(crate) fn users_with(cluster: &ValidatedCluster, text: &str, list: &PasswordRecord) -> Object {
    secret_of(cluster, &json!({ KEY: text, LIST_KEY: json!(list).to_string() }))
}

fn secret_of(cluster: &ValidatedCluster, files: &Value) -> Object {
    let name = users_name(&cluster.name);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "type": "Opaque",
        "stringData": files,
    });
    Object::new(Kind::Secret, name, manifest)
}
