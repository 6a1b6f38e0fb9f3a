//! The `RedisUser` object, and the part of a cluster's spec that admits it.

#![expect(clippy::duplicated_attributes, reason = "each printer column has a name and a type")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The user's permissions, and when its password changes.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "holdfast.dev",
    version = "v1alpha1",
    kind = "RedisUser",
    namespaced,
    status = "RedisUserStatus",
    derive = "PartialEq",
    doc = "An ACL user of a RedisCluster. Its password is in the Secret `<name>-redis-user`.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[0].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[0].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[non_exhaustive]
pub struct RedisUserSpec {
    /// The name of a RedisCluster in this namespace that enables `spec.auth.redisUsers`. Immutable.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,
    /// The name to log in with. Immutable. Defaults to the name of this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = r"^[A-Za-z0-9_.-]+$"))]
    pub username: Option<String>,
    /// Permissions in ACL SETUSER syntax, for example `+@all ~order:*`. Only rules for commands,
    /// keys, channels and databases are allowed, also in selectors.
    #[schemars(length(max = 2048))]
    pub rules: String,
    /// When the password changes. By default it never does.
    #[serde(default)]
    pub rotation: PasswordRotation,
}

/// When a password changes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PasswordRotation {
    /// Raise this number above all of its earlier values to change the password once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub request: Option<i64>,
    /// A cron expression, or an interval such as `@every 720h`. The password changes when it is
    /// older than the last scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub schedule: Option<String>,
    /// The IANA time zone of `schedule`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub time_zone: Option<String>,
    /// Seconds for which a password stays valid after the next one has reached the Secret.
    /// Defaults to 3600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 2_592_000))]
    pub overlap_seconds: Option<u32>,
}

/// The observed state of a RedisUser.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RedisUserStatus {
    /// The generation that this status describes. It is -1 until the operator has seen the object.
    #[serde(default)]
    pub observed_generation: i64,
    /// The condition `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The connection Secret, for the Service Binding specification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<super::Binding>,
    /// The rules that the nodes are given, including the cluster's denied commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<String>,
    /// The number of the password in the Secret, counted from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_version: Option<i64>,
    /// The highest `spec.rotation.request` whose password has reached the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation_request: Option<i64>,
}

/// Whether RedisUser objects may add users, and what they may grant.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RedisUserPolicy {
    /// Admits RedisUsers. Turning it off closes their connections. Defaults to false.
    #[serde(default)]
    pub enabled: bool,
    /// Commands and `@categories` that they never get, besides `@admin`. Defaults to those that
    /// change other users' data or code, such as `flushall`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub denied_commands: Option<Vec<String>>,
    /// Key patterns that they may grant, such as `shop:*` or `%R~ref:*`. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub keys: Option<Vec<String>>,
    /// Channel patterns that they may grant. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub channels: Option<Vec<String>>,
}

impl RedisUser {
    pub(crate) const IMMUTABLE: &str =
        "cluster and username cannot be changed; create another RedisUser";

    pub(crate) fn id(&self) -> &str {
        self.metadata.uid.as_deref().unwrap_or_default()
    }

    pub(crate) fn username(&self) -> String {
        self.spec.username.clone().unwrap_or_else(|| self.name_any())
    }

    /// No Secret of a cluster has this suffix, so a RedisUser cannot supply a cluster's password.
    pub(crate) fn secret_name(&self) -> String {
        format!("{}-redis-user", self.name_any())
    }
}
