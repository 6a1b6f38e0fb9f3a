//! The facts about a cluster's RedisUsers.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt;
use serde_json::Value;

use crate::api::RedisUser;
use crate::resources::accounts::{Account, password_in};

/// See the module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserFacts {
    /// By age, but those in use first and invalid ones last. `None` until they are listed.
    pub objects: Option<Vec<Arc<RedisUser>>>,
    /// The Secrets that were read, by their RedisUser's uid.
    pub secrets: BTreeMap<String, UserSecret>,
    /// The digests of the passwords that the operator would make now, by uid and version.
    digests: BTreeMap<(String, i64), String>,
}

/// What has the name of a RedisUser's Secret.
#[derive(Clone, Debug, PartialEq)]
pub enum UserSecret {
    /// Nothing has that name.
    Missing,
    /// It has another owner, no operator has written it, or it is immutable.
    Foreign,
    /// With digests in place of confidential values, like the connection Secret.
    Own(Value),
}

impl UserFacts {
    /// The most RedisUsers of one cluster.
    pub(crate) const MAX: usize = 64;

    /// The facts without Secrets and digests.
    pub fn listed(mut objects: Vec<Arc<RedisUser>>, accounts: &[Account]) -> Self {
        objects.retain(|user| user.metadata.deletion_timestamp.is_none());
        objects.sort_by_cached_key(|user| {
            let is_used = accounts.iter().any(|it| it.uid == user.id() && it.is_used());
            (!is_used, is_reported_invalid(user), user.creation_timestamp())
        });
        Self { objects: Some(objects), ..Self::default() }
    }

    /// Adds the digests that a plan can need, once the Secrets are known.
    pub fn derive(&mut self, accounts: &[Account], digest: impl Fn(&str, i64) -> String) {
        let new = Account::default();
        for user in self.objects.iter().flatten().take(Self::MAX) {
            let account = accounts.iter().find(|it| it.uid == user.id()).unwrap_or(&new);
            let shown = self.secrets.get(user.id()).and_then(|secret| password_in(secret.live()));
            let known = account.current.iter().chain(&account.next).chain(&shown);
            for version in known.map(|one| one.version).chain([account.next_version(user)]) {
                let entry = self.digests.entry((user.id().to_owned(), version));
                entry.or_insert_with(|| digest(user.id(), version));
            }
        }
    }

    pub(crate) fn digest(&self, uid: &str, version: i64) -> Option<&String> {
        self.digests.get(&(uid.to_owned(), version))
    }

    /// Those within the limit.
    pub(crate) fn admitted(&self) -> impl Iterator<Item = &Arc<RedisUser>> {
        self.objects.iter().flatten().take(Self::MAX)
    }
}

impl UserSecret {
    /// Null unless it is the RedisUser's own.
    pub(crate) fn live(&self) -> &Value {
        if let Self::Own(live) = self { live } else { &Value::Null }
    }
}

/// The planner checks for these faults beyond the limit too, and so notices when they end.
fn is_reported_invalid(user: &RedisUser) -> bool {
    let reasons = ["InvalidName", "NameConflict", "InvalidRules", "RulesNotAllowed"];
    let mut conditions = user.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|it| {
        it.observed_generation == user.metadata.generation && reasons.contains(&&*it.reason)
    })
}
