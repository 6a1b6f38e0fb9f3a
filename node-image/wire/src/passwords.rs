//! The password list: a JSON file that the operator writes next to `users-file`.
//!
//! No directive names it, so a pod's template does not depend on it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The list's path is that of `users-file` followed by this.
pub const SUFFIX: &str = ".passwords";

/// The SHA-256 of an empty password, which is never valid. A stored list can have it.
pub const EMPTY_DIGEST: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// Passwords that a node accepts in addition to those in `requirepass-file` and `users-file`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PasswordList {
    /// What a node reports once it has loaded the list.
    pub revision: String,
    /// The default user's current and previous passwords.
    pub default_user: Vec<ListedPassword>,
    /// Pods read the default user's password from different sources until a rolling update ends.
    /// Meanwhile, `password-file-grace` does not apply to passwords without `until_ms`.
    pub is_switching: bool,
    /// By user name, the files that each hold one of that user's passwords.
    pub files: BTreeMap<String, Vec<String>>,
}

/// A password of the default user.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ListedPassword {
    /// The SHA-256 of each accepted form in hexadecimal, separated by spaces. The first is that of
    /// the password without a trailing line break.
    pub digests: String,
    /// When it stops being valid, in Unix milliseconds. `None` while pods still use it.
    pub until_ms: Option<i64>,
}

impl ListedPassword {
    /// The digest that a node reports if this is its own password.
    pub fn digest(&self) -> &str {
        self.digests.split(' ').next().unwrap_or_default()
    }
}
