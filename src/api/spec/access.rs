//! Who may come in, and how: users, passwords, TLS.
//!
//! Not known here: what the rules of a user mean.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What Kubernetes takes as a Secret's name.
const SECRET_NAME: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// Who may log in.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// The user `default`, who may everything.
    #[serde(default)]
    pub default_user: DefaultUser,
    /// Further users. A change reaches the nodes within some two minutes, without a restart; the
    /// condition CredentialsApplied tells when. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["name"]
    ))]
    pub users: Vec<User>,
}

/// The user `default`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DefaultUser {
    /// The operator makes a password. Default: true unless `secretRef` or `disabled` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generate: Option<bool>,
    /// True: only `users` are for clients. No password of `default` is given out; the nodes keep
    /// one for each other. It cannot be changed while the cluster exists. Default false.
    #[serde(default)]
    pub disabled: bool,
    /// Where its password is. When it changes there, the nodes accept both the new and the former
    /// one for five minutes. The place itself cannot be changed while the cluster exists. Default:
    /// `<name>-default-user`, made by the operator, key `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKey>,
}

/// A key of a Secret of this namespace.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub name: String,
    /// Key within it. Default `password`.
    #[serde(default = "password")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn password() -> String {
    "password".to_owned()
}

/// A user beside `default`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct User {
    /// Its name.
    #[schemars(regex(pattern = r"^[A-Za-z0-9_.-]{1,64}$"))]
    pub name: String,
    /// Where its password is. Two may be good at the same time, so that clients can change from
    /// one to the other when they like.
    #[schemars(length(min = 1, max = 2))]
    pub password_secret_refs: Vec<SecretKey>,
    /// What it may do, in the words of ACL SETUSER, such as `+@all -@dangerous ~order:*`. Default:
    /// nothing.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub rules: String,
}

/// Encryption by TLS.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Secret of this namespace with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it.
    /// Nodes show the certificate to clients and to each other, so it must be good for both ends
    /// and for the names `*.<name>-nodes.<namespace>.svc.cluster.local` and
    /// `<name>.<namespace>.svc`. A renewed one is taken over without a restart. Either this or
    /// `issuerRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: Option<String>,
    /// An issuer of cert-manager that also fills in `ca.crt`, such as a CA issuer. The operator
    /// asks it for a Certificate with the right names, into the Secret `<name>-tls`. Either this or
    /// `secretName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Whether clients show a certificate of `ca.crt`: `Required`, `Optional` or `None`. Default
    /// `Optional`.
    #[serde(default)]
    pub client_auth: ClientAuth,
    /// Nodes speak TLS with each other, too. It cannot be changed while the cluster exists, since
    /// nodes of both kinds would not hear each other. Default true.
    #[serde(default = "super::yes")]
    pub bus: bool,
    /// Clients may also come without TLS, to port 6379; TLS is at port 6380 in any case. Default
    /// false.
    #[serde(default)]
    pub plaintext_port: bool,
}

impl Tls {
    /// The Secret with the certificate, for a cluster of this name.
    pub fn secret(&self, cluster: &str) -> String {
        self.secret_name.clone().unwrap_or_else(|| format!("{cluster}-tls"))
    }
}

/// An issuer of cert-manager.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Its name.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub name: String,
    /// Its kind, such as `ClusterIssuer`. Default `Issuer`, of this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: Option<String>,
    /// Its API group. Default `cert-manager.io`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub group: Option<String>,
}

/// Whether clients show a certificate.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// They must.
    Required,
    /// They may; one that is shown must be good.
    #[default]
    Optional,
    /// Nobody asks for one.
    None,
}
