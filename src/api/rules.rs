//! Validation rules that span several fields, or compare the old object with the new one.
//!
//! Each rule is one row: the CEL expression for the API server, the message, and the same predicate
//! in Rust for the embedded API and the operator. As in CEL, a rule that uses `oldSelf` is a
//! transition rule and applies only to updates.

use super::spec::{Fsync, Mode, PersistenceMode, RedisCluster};

/// Where in the schema the CEL text stands, that is what `self` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The whole object.
    Object,
    /// `spec`.
    Spec,
}

/// One rule.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// What `self` is in the CEL text.
    pub scope: Scope,
    /// The CEL text.
    pub cel: &'static str,
    /// What the user reads when it does not hold.
    pub message: &'static str,
    /// The field to blame, relative to the scope, as CEL's `fieldPath` wants it.
    pub field_path: Option<&'static str>,
    /// The whole path of the field to blame.
    pub path: &'static str,
    /// The same as the CEL text: new object, old object (`None` at creation; a transition rule
    /// then holds).
    pub holds: fn(&RedisCluster, Option<&RedisCluster>) -> bool,
}

/// All rules.
pub const RULES: &[Rule] = &[
    Rule {
        scope: Scope::Object,
        cel: "size(self.metadata.name) <= 40",
        message: "the name must be at most 40 characters long, because pod and Service names are \
                  derived from it",
        field_path: None,
        path: "metadata.name",
        holds: |new, _| new.metadata.name.as_deref().unwrap_or_default().chars().count() <= 40,
    },
    Rule {
        // Only what is new has no status: an object that exists must stay open to edits.
        scope: Scope::Object,
        cel: "has(self.status) || self.metadata.name.matches('^[a-z][^.]*$')",
        message: "the name must start with a letter and contain no dots, because it is used as a \
                  Service name",
        field_path: None,
        path: "metadata.name",
        holds: |new, _| {
            let name = new.metadata.name.as_deref().unwrap_or_default();
            let begins_well = name.starts_with(|first: char| first.is_ascii_lowercase());
            new.status.is_some() || begins_well && !name.contains('.')
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.persistence) || !has(self.persistence.mode) || \
              self.persistence.mode == 'none' || has(self.storage)",
        message: "persistence needs storage: set spec.storage",
        field_path: Some(".persistence.mode"),
        path: "spec.persistence.mode",
        holds: |new, _| {
            new.spec.persistence.mode.unwrap_or_default() == PersistenceMode::None
                || new.spec.storage.is_some()
        },
    },
    Rule {
        // Adding storage can be reverted, because the volumes may turn out to be unavailable.
        scope: Scope::Object,
        cel: "has(self.spec.storage) || !has(oldSelf.spec.storage) || \
              (has(oldSelf.status) && has(oldSelf.status.storage) && \
              has(oldSelf.status.storage.adding) && oldSelf.status.storage.adding)",
        message: "storage cannot be removed once every pod has a volume; to stop writing keys to \
                  it, set persistence.mode to none",
        field_path: Some(".spec.storage"),
        path: "spec.storage",
        holds: |new, old| {
            let is_adding = |old: &RedisCluster| old.status.iter().any(|s| s.storage.adding);
            new.spec.storage.is_some()
                || old.is_none_or(|old| old.spec.storage.is_none() || is_adding(old))
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.tls) || !has(self.tls.bus) || self.tls.bus || \
              (has(self.tls.plaintextPort) && self.tls.plaintextPort)",
        message: "tls.bus: false requires tls.plaintextPort: true, because replication is then \
                  unencrypted",
        field_path: Some(".tls.bus"),
        path: "spec.tls.bus",
        holds: |new, _| new.spec.tls.as_ref().is_none_or(|tls| tls.bus || tls.plaintext_port),
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.tls) || has(self.tls.issuerRef) || !(has(self.tls.commonName) || \
              has(self.tls.dnsNames) && size(self.tls.dnsNames) > 0 || \
              has(self.tls.duration) || has(self.tls.renewBefore))",
        message: "commonName, dnsNames, duration and renewBefore need issuerRef; remove them to \
                  use secretName",
        field_path: Some(".tls"),
        path: "spec.tls",
        holds: |new, _| {
            new.spec.tls.as_ref().is_none_or(|tls| {
                let texts = [&tls.common_name, &tls.duration, &tls.renew_before];
                tls.issuer_ref.is_some()
                    || tls.dns_names.is_empty() && texts.iter().all(|text| text.is_none())
            })
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.networking.ipFamilies) || size(self.networking.ipFamilies) < 2 || \
              self.networking.ipFamilies[0] != self.networking.ipFamilies[1]",
        message: "name each IP family only once",
        field_path: Some(".networking.ipFamilies"),
        path: "spec.networking.ipFamilies",
        holds: |new, _| !matches!(&new.spec.networking.ip_families[..], [a, b] if a == b),
    },
    Rule {
        scope: Scope::Spec,
        cel: "(has(self.auth.defaultUser.noPassword) && self.auth.defaultUser.noPassword) == \
              (has(oldSelf.auth.defaultUser.noPassword) && oldSelf.auth.defaultUser.noPassword)",
        message: "auth.defaultUser.noPassword is immutable, because nodes with and without a \
                  password cannot replicate; create another cluster",
        field_path: Some(".auth.defaultUser.noPassword"),
        path: "spec.auth.defaultUser.noPassword",
        holds: |new, old| {
            let is_open = |object: &RedisCluster| object.spec.auth.default_user.no_password;
            old.is_none_or(|old| is_open(new) == is_open(old))
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "[self.auth.defaultUser].all(u, [(u.disabled ? 1 : 0) + (has(u.secretRef) ? 1 : 0) + \
              (has(u.passwordFile) ? 1 : 0) + (has(u.noPassword) && u.noPassword ? 1 : 0)].all(n, \
              n <= 1 && (!has(u.generate) || u.generate == (n == 0))))",
        message: "set exactly one of generate, secretRef, passwordFile, noPassword and disabled",
        field_path: Some(".auth.defaultUser"),
        path: "spec.auth.defaultUser",
        holds: |new, _| {
            let user = &new.spec.auth.default_user;
            let (secret, file) = (user.secret_ref.is_some(), user.password_file.is_some());
            let others = [user.disabled, user.no_password, secret, file].map(usize::from);
            let others: usize = others.iter().sum();
            others + usize::from(user.generate.unwrap_or(others == 0)) == 1
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.auth.users) || \
              self.auth.users.all(u, has(u.passwordSecretRefs) || has(u.passwordFiles))",
        message: "every user needs passwordSecretRefs or passwordFiles",
        field_path: Some(".auth.users"),
        path: "spec.auth.users",
        holds: |new, _| {
            let mut users = new.spec.auth.users.iter();
            users.all(|user| user.password_secret_refs.len() + user.password_files.len() > 0)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.tls) || has(self.tls.secretName) != has(self.tls.issuerRef)",
        message: "set exactly one of secretName and issuerRef",
        field_path: Some(".tls"),
        path: "spec.tls",
        holds: |new, _| {
            let tls = new.spec.tls.as_ref();
            tls.is_none_or(|tls| tls.secret_name.is_some() != tls.issuer_ref.is_some())
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "has(self.networking.ipFamilies) == has(oldSelf.networking.ipFamilies) && \
              (!has(self.networking.ipFamilies) || \
              self.networking.ipFamilies == oldSelf.networking.ipFamilies)",
        message: "ipFamilies is immutable",
        field_path: Some(".networking.ipFamilies"),
        path: "spec.networking.ipFamilies",
        holds: |new, old| {
            old.is_none_or(|old| new.spec.networking.ip_families == old.spec.networking.ip_families)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.tls) || !self.tls.bus || \
              (has(self.networking.clusterDomain) ? self.networking.clusterDomain : '') == \
              (has(oldSelf.networking.clusterDomain) ? oldSelf.networking.clusterDomain : '')",
        message: "clusterDomain is immutable with tls.bus, because nodes verify each other's \
                  hostnames",
        field_path: Some(".networking.clusterDomain"),
        path: "spec.networking.clusterDomain",
        holds: |new, old| {
            new.spec.tls.as_ref().is_none_or(|tls| !tls.bus)
                || old.is_none_or(|old| {
                    new.spec.networking.cluster_domain == old.spec.networking.cluster_domain
                })
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.hibernate) || !self.hibernate || self.durability.mode == 'Sync' || \
              (has(self.persistence.mode) ? self.persistence.mode != 'none' : has(self.storage))",
        message: "hibernation would lose all keys without persistence: set spec.storage, and \
                  spec.persistence.mode to aof or snapshot",
        field_path: Some(".hibernate"),
        path: "spec.hibernate",
        holds: |RedisCluster { spec, .. }, _| {
            !spec.hibernate
                || spec
                    .persistence
                    .mode
                    .map_or(spec.storage.is_some(), |it| it != PersistenceMode::None)
                || spec.durability.is_sync()
        },
    },
    Rule {
        // Where nodes cannot elect, a crashed primary is back before anybody has replaced it.
        scope: Scope::Spec,
        cel: "!has(self.persistence.mode) || self.persistence.mode != 'snapshot' || \
              self.shards >= 3 || self.replicasPerShard == 0",
        message: "snapshot mode with replicas requires at least 3 shards, or a restarted primary \
                  could overwrite newer replicas; use aof",
        field_path: Some(".persistence.mode"),
        path: "spec.persistence.mode",
        holds: |RedisCluster { spec, .. }, _| {
            spec.persistence.mode != Some(PersistenceMode::Snapshot)
                || spec.shards >= 3
                || spec.replicas_per_shard == 0
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.scaleIn) || !has(self.scaleIn.maxStep) || self.scaleIn.maxStep == 0 || \
              oldSelf.shards - self.shards <= self.scaleIn.maxStep",
        message: "this edit removes more shards than scaleIn.maxStep allows; scale in by smaller \
                  steps",
        field_path: Some(".shards"),
        path: "spec.shards",
        holds: |new, old| {
            old.is_none_or(|old| {
                new.spec.scale_in.max_step == 0
                    || old.spec.shards.saturating_sub(new.spec.shards) <= new.spec.scale_in.max_step
            })
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.mode) || self.mode != 'Standalone' || self.shards == 1",
        message: "spec.mode Standalone requires spec.shards to be 1; for more shards, set \
                  spec.mode to Cluster",
        field_path: Some(".shards"),
        path: "spec.shards",
        holds: |new, _| new.spec.mode != Mode::Standalone || new.spec.shards == 1,
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.sentinel) || !self.sentinel.enabled || \
              has(self.mode) && self.mode == 'Standalone'",
        message: "spec.sentinel requires spec.mode Standalone; in Cluster mode, move its clients \
                  to spec.gateway and remove spec.sentinel",
        field_path: Some(".sentinel.enabled"),
        path: "spec.sentinel.enabled",
        holds: |RedisCluster { spec, .. }, _| {
            spec.mode == Mode::Standalone || spec.sentinel.as_ref().is_none_or(|it| !it.enabled)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.bootstrap) || has(oldSelf.bootstrap)",
        message: "bootstrap cannot be added to an existing cluster; create a new RedisCluster",
        field_path: Some(".bootstrap"),
        path: "spec.bootstrap",
        holds: |new, old| {
            new.spec.bootstrap.is_none() || old.is_none_or(|old| old.spec.bootstrap.is_some())
        },
    },
    Rule {
        scope: Scope::Object,
        cel: "has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || !has(oldSelf.status) || \
              !has(oldSelf.status.bootstrap) || oldSelf.status.bootstrap.stage != 'Loading'",
        message: "bootstrap cannot be removed while the data is incomplete; correct it, or delete \
                  the cluster and its volume claims",
        field_path: Some(".spec.bootstrap"),
        path: "spec.bootstrap",
        holds: |new, old| {
            let status = old.and_then(|old| old.spec.bootstrap.as_ref().and(old.status.as_ref()));
            let stage = status.and_then(|status| Some(status.bootstrap.as_ref()?.stage));
            new.spec.bootstrap.is_some() || stage != Some(super::BootstrapStage::Loading)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "self.durability.mode != 'Sync' || has(self.storage)",
        message: "durability.mode Sync needs storage: set spec.storage",
        field_path: Some(".durability.mode"),
        path: "spec.durability.mode",
        holds: |new, _| !new.spec.durability.is_sync() || new.spec.storage.is_some(),
    },
    Rule {
        // Stored objects have `none` and `everysec` filled in, so those cannot count as a conflict.
        scope: Scope::Spec,
        cel: "self.durability.mode != 'Sync' || self.persistence.fsync != 'never' && \
              (!has(self.persistence.mode) || self.persistence.mode != 'snapshot')",
        message: "durability.mode Sync writes an append-only file: set spec.persistence to \
                  {mode: aof, fsync: always}, or remove it",
        field_path: Some(".persistence"),
        path: "spec.persistence",
        holds: |RedisCluster { spec, .. }, _| {
            !spec.durability.is_sync()
                || spec.persistence.mode != Some(PersistenceMode::Snapshot)
                    && spec.persistence.fsync != Fsync::Never
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "self.durability.mode == 'Async' || self.shards >= 3 || self.replicasPerShard == 0 || \
              !has(self.arbiters.enabled) || self.arbiters.enabled",
        message: "this durability.mode needs arbiters with fewer than 3 shards: remove \
                  spec.arbiters.enabled, or set it to true",
        field_path: Some(".arbiters.enabled"),
        path: "spec.arbiters.enabled",
        holds: |RedisCluster { spec, .. }, _| {
            !spec.durability.is_durable()
                || spec.shards >= 3
                || spec.replicas_per_shard == 0
                || spec.arbiters.enabled != Some(false)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.durability.minCopies) || \
              self.durability.minCopies <= self.replicasPerShard + 1",
        message: "durability.minCopies must be from 1 to replicasPerShard + 1: change it, or raise \
                  spec.replicasPerShard",
        field_path: Some(".durability.minCopies"),
        path: "spec.durability.minCopies",
        holds: |RedisCluster { spec, .. }, _| {
            let possible = 1..=spec.replicas_per_shard.saturating_add(1);
            spec.durability.min_copies.is_none_or(|copies| possible.contains(&copies))
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.standby) || !self.standby.enabled || !has(self.standby.promotionToken) && \
              !(has(self.standby.forcePromotion) && self.standby.forcePromotion)",
        message: "to promote, set standby.enabled to false; to demote, remove \
                  standby.promotionToken and standby.forcePromotion",
        field_path: Some(".standby.enabled"),
        path: "spec.standby.enabled",
        holds: |new, _| {
            let mut enabled = new.spec.standby.iter().filter(|standby| standby.enabled);
            enabled.all(|standby| standby.promotion_token.is_none() && !standby.force_promotion)
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.standby) || !has(self.standby.source) || !(self.standby.source.scanOnly || \
              has(self.standby.source.once) && self.standby.source.once || \
              has(self.standby.source.files))",
        message: "a standby follows a live server by replication: remove scanOnly, once and files",
        field_path: Some(".standby.source"),
        path: "spec.standby.source",
        holds: |new, _| {
            let source = new.spec.standby.as_ref().and_then(|standby| standby.source.as_ref());
            source.is_none_or(|it| !it.scan_only && !it.once && it.files.is_none())
        },
    },
    Rule {
        scope: Scope::Spec,
        cel: "!has(self.standby) || !has(self.standby.source) || !has(self.standby.archive) || \
              !has(self.standby.archive.delay)",
        message: "a delayed standby follows only the archive: remove standby.source or \
                  standby.archive.delay",
        field_path: Some(".standby.archive.delay"),
        path: "spec.standby.archive.delay",
        holds: |new, _| {
            let live = new.spec.standby.iter().filter(|standby| standby.source.is_some());
            live.flat_map(|standby| &standby.archive).all(|archive| archive.delay.is_none())
        },
    },
    Rule {
        scope: Scope::Object,
        cel: "!has(self.spec.standby) || !self.spec.standby.enabled || !has(self.spec.bootstrap) \
              || has(self.status) && has(self.status.bootstrap) && \
              self.status.bootstrap.stage == 'Completed'",
        message: "a standby gets its data from its source: remove spec.bootstrap, or enable the \
                  standby when the bootstrap is complete",
        field_path: Some(".spec.standby.enabled"),
        path: "spec.standby.enabled",
        holds: |new, _| {
            let stage = new.status.as_ref().and_then(|it| Some(it.bootstrap.as_ref()?.stage));
            new.spec.standby.as_ref().is_none_or(|standby| !standby.enabled)
                || new.spec.bootstrap.is_none()
                || stage == Some(super::BootstrapStage::Completed)
        },
    },
];

/// The rules that do not hold for this change, in the order of the table.
pub fn violated_rules(
    new: &RedisCluster,
    old: Option<&RedisCluster>,
) -> impl Iterator<Item = &'static Rule> {
    RULES.iter().filter(move |rule| !(rule.holds)(new, old))
}

#[cfg(test)]
mod tests;
