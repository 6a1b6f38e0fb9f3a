//! Where passwords come from, and the checks of password files.

use serde::{Deserialize, Serialize};

use super::{Faults, ValidatedCluster};
use crate::api::{Auth, DefaultUser, SecretKey, SecretPurpose};

/// Where a node reads the default user's password.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub enum PasswordSource {
    /// The Secret that the operator generates.
    #[default]
    Generated,
    /// A Secret that the user manages.
    Secret(SecretKey),
    /// The control port's Secret, because the user is disabled for clients.
    Internal,
    /// A file that something other than the operator mounts.
    File(String),
    /// There is no password.
    None,
}

impl PasswordSource {
    /// The source that a spec asks for.
    pub(crate) fn of(user: &DefaultUser) -> Self {
        match (&user.secret_ref, &user.password_file) {
            (Some(key), _) => Self::Secret(key.clone()),
            (None, Some(path)) => Self::File(path.clone()),
            _ if user.disabled => Self::Internal,
            _ if user.no_password => Self::None,
            _ => Self::Generated,
        }
    }

    /// The Secret and key, for a cluster of this name. `None` if the source is not a Secret.
    pub(crate) fn secret(&self, cluster: &str) -> Option<SecretKey> {
        let own = |purpose: SecretPurpose| {
            Some(SecretKey { name: purpose.secret_name(cluster), key: purpose.key().to_owned() })
        };
        match self {
            Self::Generated => own(SecretPurpose::DefaultUser),
            Self::Internal => own(SecretPurpose::Internal),
            Self::Secret(key) => Some(key.clone()),
            Self::File(_) | Self::None => None,
        }
    }
}

/// The default user's password settings. The two sources differ while a switch is held back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordSources {
    /// The one in the spec.
    pub desired: PasswordSource,
    /// The one in the pod template.
    pub in_pods: PasswordSource,
    /// `spec.auth.passwordGraceSeconds`.
    pub grace_seconds: Option<u32>,
}

impl ValidatedCluster {
    /// The same spec, with pods that read the default user's password from `source`.
    pub(crate) fn with_password_source(&self, source: PasswordSource) -> Self {
        let mut cluster = self.clone();
        cluster.is_default_disabled = source == PasswordSource::Internal;
        cluster.default_password = match &source {
            PasswordSource::Secret(key) => Some(key.clone()),
            _ => None,
        };
        cluster.password_sources.in_pods = source;
        cluster
    }
}

pub(super) fn check(auth: &Auth, faults: &mut Faults) -> PasswordSources {
    super::users::check_users(&auth.users, faults);
    let mut check_path = |field: String, path: &str| {
        let fits = |c: char| c.is_ascii_alphanumeric() || "_./-".contains(c);
        if !path.starts_with('/') || path.ends_with('/') || !path.chars().all(fits) {
            let why = "must be the absolute path of a file, made of letters, digits and _ . / -";
            faults.add(field, why);
        }
    };
    if let Some(path) = &auth.default_user.password_file {
        check_path("spec.auth.defaultUser.passwordFile".to_owned(), path);
    }
    for (at, user) in auth.users.iter().enumerate() {
        for path in &user.password_files {
            check_path(format!("spec.auth.users[{at}].passwordFiles"), path);
        }
    }
    let grace_seconds = auth.password_grace_seconds;
    if grace_seconds > Some(86_400) {
        faults.add("spec.auth.passwordGraceSeconds", "must be from 0 to 86400");
    }
    let desired = PasswordSource::of(&auth.default_user);
    PasswordSources { in_pods: desired.clone(), desired, grace_seconds }
}
