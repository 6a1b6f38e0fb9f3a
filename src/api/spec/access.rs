//! Spec fields for authentication and encryption: users, passwords and TLS.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pod_template::NAME;

/// A DNS name, which may start with a wildcard.
const DNS_NAME: &str = r"^(\*\.)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// A duration in Go's syntax, as cert-manager takes it.
const DURATION: &str = r"^([0-9]{1,6}[hms]){1,3}$";

/// An absolute path without characters that Kubernetes or a node would interpret.
const FILE_PATH: &str = r"^/[A-Za-z0-9_./-]+$";

/// Users and passwords.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// The `default` user, which has all permissions.
    #[serde(default)]
    pub default_user: DefaultUser,
    /// Additional ACL users. Changes take effect within 10 s without a restart; see the
    /// CredentialsApplied condition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["name"]
    ))]
    pub users: Vec<User>,
    /// Lets RedisUser objects in this namespace add users. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis_users: Option<crate::api::RedisUserPolicy>,
    /// Seconds for which the `default` user's previous password stays valid after a change. Set it
    /// to 0 to revoke a leaked password. Defaults to 300.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 86_400))]
    pub password_grace_seconds: Option<u32>,
}

/// The `default` user. Changing the source of its password starts a rolling update. Both passwords
/// are valid until `passwordGraceSeconds` after that update.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DefaultUser {
    /// Generates a password and stores it in the Secret `<name>-default-user`. Defaults to true
    /// unless another field is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generate: Option<bool>,
    /// Disables the `default` user for clients, who must then log in as one of `users`. The nodes
    /// keep an internal password for replication. Defaults to false.
    #[serde(default)]
    pub disabled: bool,
    /// An existing Secret that holds the password. When the password in it changes, nodes accept
    /// both the old and the new one for `passwordGraceSeconds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKey>,
    /// Absolute path of a file in the node's container that holds the password, for example from
    /// Vault Agent or the Secrets Store CSI Driver. The file must exist when the node starts. When
    /// it changes, nodes accept both the old and the new password for `passwordGraceSeconds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = FILE_PATH))]
    pub password_file: Option<String>,
    /// Requires no password: every client that can reach a node has all permissions. Immutable.
    /// Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_password: bool,
}

/// A key of a Secret in the cluster's namespace.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of a Secret in the cluster's namespace.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub name: String,
    /// Key in the Secret. Defaults to `password`.
    #[serde(default = "password")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn password() -> String {
    "password".to_owned()
}

/// An additional ACL user.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct User {
    /// User name.
    #[schemars(regex(pattern = r"^[A-Za-z0-9_.-]{1,64}$"))]
    pub name: String,
    /// One or two Secrets that hold the user's passwords. With two, both are valid, so clients can
    /// rotate from one to the other. Set this, `passwordFiles` or both.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 2))]
    pub password_secret_refs: Vec<SecretKey>,
    /// Absolute paths of one or two files in the node's container that hold the user's passwords.
    /// The operator never reads them. A changed file replaces its password at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 2), inner(length(max = 512), regex(pattern = FILE_PATH)))]
    pub password_files: Vec<String>,
    /// Permissions in ACL SETUSER syntax, for example `+@all -@dangerous ~order:*`. Password rules
    /// are not allowed. Defaults to no permissions.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub rules: String,
}

/// TLS settings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Name of a Secret in the cluster's namespace with `tls.crt`, `tls.key` and `ca.crt`. The
    /// certificate must allow both server and client authentication, and cover
    /// `*.<name>-nodes.<namespace>.svc.cluster.local` and `<name>.<namespace>.svc`. Renewed
    /// certificates are loaded without a restart. Set either this or `issuerRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub secret_name: Option<String>,
    /// A cert-manager issuer that populates `ca.crt`, such as a CA issuer. The operator creates a
    /// Certificate with the required names, stored in the Secret `<name>-tls`. Set either this or
    /// `secretName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Common name of the certificate that `issuerRef` issues, at most 64 ASCII characters. Some
    /// issuers require one, such as most Vault roles. By default there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[ -~]+$"))]
    pub common_name: Option<String>,
    /// DNS names to add to the certificate that `issuerRef` issues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[schemars(inner(length(max = 253), regex(pattern = DNS_NAME)))]
    pub dns_names: Vec<String>,
    /// Lifetime of the certificate that `issuerRef` issues, for example `720h`. Defaults to
    /// cert-manager's 90 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = DURATION))]
    pub duration: Option<String>,
    /// How long before its expiry cert-manager renews the certificate, for example `240h`. Defaults
    /// to a third of its lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = DURATION))]
    pub renew_before: Option<String>,
    /// Whether clients must present a certificate signed by `ca.crt`: `Required`, `Optional` or
    /// `None`. Defaults to `Optional`.
    #[serde(default)]
    pub client_auth: ClientAuth,
    /// Uses TLS for the cluster bus and replication. A running cluster changes over in stages,
    /// without downtime; see the TLSReady condition. Defaults to true.
    #[serde(default = "super::yes")]
    pub bus: bool,
    /// Also accepts unencrypted client connections on port 6379. TLS is always on port 6380.
    /// Defaults to false.
    #[serde(default)]
    pub plaintext_port: bool,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            secret_name: None,
            issuer_ref: None,
            common_name: None,
            dns_names: Vec::new(),
            duration: None,
            renew_before: None,
            client_auth: ClientAuth::default(),
            bus: true,
            plaintext_port: false,
        }
    }
}

impl Tls {
    /// The Secret with the certificate, for a cluster of this name.
    pub fn secret(&self, cluster: &str) -> String {
        self.secret_name.clone().unwrap_or_else(|| format!("{cluster}-tls"))
    }
}

/// A cert-manager issuer.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub name: String,
    /// Kind of the issuer, for example `ClusterIssuer`. Defaults to `Issuer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: Option<String>,
    /// API group of the issuer. Defaults to `cert-manager.io`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub group: Option<String>,
}

/// Whether clients must present a certificate.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// A valid certificate is required.
    Required,
    /// A certificate is verified if the client presents one.
    #[default]
    Optional,
    /// No certificate is requested.
    None,
}
