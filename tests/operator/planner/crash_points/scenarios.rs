//! The scenarios that are interrupted, one for each job of the operator.

use serde_json::{Value, json};

use super::operator::Operator;
use super::{backups, durability, gateway, healing, search};
use crate::model::World;

/// A change to the world, and the number of the reconcile that it precedes.
pub(super) type Happening = (usize, fn(&mut World));

/// One operation, from a converged cluster to a converged cluster.
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The cluster's initial spec. Null if the cluster does not exist yet.
    pub(super) before: fn() -> Value,
    /// What happens meanwhile.
    pub(super) then: &'static [Happening],
}

impl Scenario {
    /// The converged initial cluster, with keys in it.
    pub(super) fn begin(&self) -> Operator {
        let spec = (self.before)();
        if spec.is_null() {
            return Operator::new(World::new(spec)).begin();
        }
        let calm = Self { name: self.name, before: self.before, then: &[] };
        let mut operator = Operator::new(World::new(spec));
        for _ in 0..100 {
            operator.pass(&calm);
            if operator.is_at_rest {
                operator.world.write();
                // The key count in the status is updated only when something else changes.
                operator.pass(&calm);
                return operator.begin();
            }
        }
        panic!("{} has no beginning: {}", self.name, operator.say_plan());
    }

    pub(super) fn meddle(&self, reconcile: usize, world: &mut World) {
        for (_, happen) in self.then.iter().filter(|(at, _)| *at == reconcile) {
            happen(world);
        }
    }

    pub(super) fn meddles_until(&self) -> usize {
        self.then.iter().map(|(at, _)| *at + 1).max().unwrap_or_default()
    }
}

fn nothing() -> Value {
    Value::Null
}

pub(super) fn two_shards() -> Value {
    json!({"shards": 2, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}})
}

pub(super) fn three_shards() -> Value {
    json!({"shards": 3, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}})
}

fn with_arbiters() -> Value {
    json!({"shards": 1, "storage": {"size": "1Gi"}, "arbiters": {"enabled": true}})
}

fn in_memory() -> Value {
    json!({"shards": 3})
}

pub(super) fn set_spec(world: &mut World, field: &str, value: Value) {
    world.spec[field] = value;
}

fn user_with(world: &mut World, secrets: &[&str]) {
    world.passwords.extend(secrets.iter().map(|name| ((*name).to_owned(), (*name).to_owned())));
    let references: Vec<Value> = secrets.iter().map(|name| json!({ "name": name })).collect();
    set_spec(world, "auth", json!({"users": [{"name": "app", "passwordSecretRefs": references}]}));
}

fn default_user(world: &mut World, source: Value) {
    world.passwords.extend(["mine", "other"].map(|name| (name.to_owned(), name.to_owned())));
    set_spec(world, "auth", json!({ "defaultUser": source }));
}

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "create",
        before: nothing,
        then: &[(0, |world| world.spec = json!({"shards": 2}))],
    },
    Scenario { name: "gateway and Sentinel", before: gateway::standalone, then: gateway::STORY },
    Scenario { name: "gateway and TLS", before: gateway::standalone, then: gateway::TLS },
    Scenario { name: "update with a search index", before: two_shards, then: search::STORY },
    Scenario { name: "restore, and take backups", before: nothing, then: backups::STORY },
    Scenario {
        name: "keep and delete backups",
        before: backups::archiving,
        then: backups::REQUESTS,
    },
    Scenario { name: "retry a scheduled backup", before: backups::archiving, then: backups::RETRY },
    Scenario {
        name: "hibernate with backups",
        before: backups::archiving,
        then: backups::HIBERNATION,
    },
    Scenario {
        name: "create, and edit meanwhile",
        before: nothing,
        then: &[
            (0, |world| world.spec = two_shards()),
            (2, |world| set_spec(world, "shards", json!(3))),
            (4, |world| set_spec(world, "replicasPerShard", json!(0))),
        ],
    },
    Scenario {
        name: "scale out",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "shards", json!(3)))],
    },
    Scenario {
        name: "scale in",
        before: three_shards,
        then: &[(0, |world| set_spec(world, "shards", json!(2)))],
    },
    Scenario {
        name: "scale out, and back meanwhile",
        before: two_shards,
        then: &[
            (0, |world| set_spec(world, "shards", json!(3))),
            (8, |world| set_spec(world, "shards", json!(2))),
        ],
    },
    Scenario {
        name: "skewed data is balanced by memory, and a shard is removed meanwhile",
        before: three_shards,
        then: &[
            (0, |world| world.key_bytes = Some(|slot| if slot < 1000 { 100_000 } else { 1000 })),
            (0, |world| set_spec(world, "rebalance", json!({"policy": "Memory"}))),
            (3, |world| set_spec(world, "shards", json!(2))),
        ],
    },
    Scenario {
        name: "arbiters are added, replaced by an update, and removed",
        before: two_shards,
        then: &[
            (0, |world| set_spec(world, "arbiters", json!({"enabled": true}))),
            (10, |world| set_spec(world, "image", json!({"tag": "2"}))),
            (60, |world| set_spec(world, "arbiters", json!({"enabled": false}))),
        ],
    },
    Scenario {
        name: "with arbiters to three shards and back",
        before: with_arbiters,
        then: &[
            (0, |world| set_spec(world, "shards", json!(3))),
            (30, |world| set_spec(world, "shards", json!(1))),
        ],
    },
    Scenario {
        name: "two arbiters are lost",
        before: with_arbiters,
        then: &[(0, |world| world.arbiters.pods.retain(|name, _| name.ends_with('0')))],
    },
    Scenario {
        name: "two arbiters are lost with a replica that returns later",
        before: with_arbiters,
        then: &[
            (0, |world| {
                world.now_ms += 60_000;
                world.arbiters.pods.retain(|name, _| name.ends_with('0'));
                world.power_off("machine-1");
                world.scheduler.not_ready.clear();
            }),
            (12, |world| world.power_on("machine-1")),
        ],
    },
    Scenario {
        name: "to standalone mode, and on to two shards",
        before: with_arbiters,
        then: &[
            (0, |world| set_spec(world, "mode", json!("Standalone"))),
            (10, |world| set_spec(world, "mode", json!("Cluster"))),
            (10, |world| set_spec(world, "shards", json!(2))),
        ],
    },
    Scenario {
        name: "a replica more",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "replicasPerShard", json!(2)))],
    },
    Scenario {
        name: "no replicas any more",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "replicasPerShard", json!(0)))],
    },
    Scenario {
        name: "another image",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "image", json!({"tag": "2"})))],
    },
    Scenario {
        name: "another image, in memory",
        before: in_memory,
        then: &[(0, |world| set_spec(world, "image", json!({"tag": "2"})))],
    },
    Scenario {
        name: "another image, and back meanwhile",
        before: two_shards,
        then: &[
            (0, |world| set_spec(world, "image", json!({"tag": "2"}))),
            (5, |world| set_spec(world, "image", json!({"tag": "1"}))),
        ],
    },
    Scenario {
        name: "an option that needs a restart, in all shards at once",
        before: || json!({"shards": 2, "update": {"maxParallelShards": 2}}),
        then: &[(0, |world| set_spec(world, "config", json!({"tcp-backlog": 1024})))],
    },
    Scenario {
        name: "a user's password is rotated",
        before: two_shards,
        then: &[
            (0, |world| user_with(world, &["old"])),
            (2, |world| user_with(world, &["new", "old"])),
            (4, |world| user_with(world, &["new"])),
        ],
    },
    Scenario {
        name: "labels on the claims, and an emptyDir in the pods",
        before: two_shards,
        then: &[(0, |world| {
            world.spec["storage"]["labels"] = json!({"team": "shop"});
            set_spec(world, "podTemplate", json!({"volumes": [{"name": "a", "emptyDir": {}}]}));
        })],
    },
    Scenario {
        name: "one's own password Secret",
        before: two_shards,
        then: &[(0, |world| default_user(world, json!({"secretRef": {"name": "mine"}})))],
    },
    Scenario {
        name: "another password Secret, and the generated one again meanwhile",
        before: || json!({"shards": 2}),
        then: &[
            (0, |world| default_user(world, json!({"secretRef": {"name": "other"}}))),
            (6, |world| default_user(world, json!({}))),
        ],
    },
    Scenario {
        name: "a password file",
        before: two_shards,
        then: &[(0, |world| default_user(world, json!({"passwordFile": "/vault/password"})))],
    },
    Scenario {
        name: "the default user's password is rotated, with slow kubelets",
        before: two_shards,
        then: &[
            (0, World::slow_down_kubelets),
            (0, |world| world.passwords.extend([("cache-default-user".into(), "new".into())])),
        ],
    },
    Scenario {
        name: "TLS for clients",
        before: two_shards,
        then: &[(0, |world| {
            let tls = json!({"issuerRef": {"name": "ca"}, "bus": false, "plaintextPort": true});
            set_spec(world, "tls", tls);
        })],
    },
    Scenario {
        name: "TLS is turned on, and the plaintext port is closed",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "tls", json!({"issuerRef": {"name": "ca"}})))],
    },
    Scenario {
        name: "TLS is turned off",
        before: || json!({"shards": 2, "tls": {"issuerRef": {"name": "ca"}}}),
        then: &[(0, |world| world.spec = json!({"shards": 2}))],
    },
    Scenario {
        name: "a primary's volume is lost",
        before: three_shards,
        then: &[(0, |world| world.delete_claim("cache-1-0"))],
    },
    Scenario {
        name: "a machine is drained",
        before: in_memory,
        then: &[(0, |world| {
            world.kube_nodes = 2;
            world.pods.values_mut().for_each(|pod| pod.deleting = pod.kube_node == "machine-2");
        })],
    },
    Scenario {
        name: "a replica moves so that the primaries can be spread",
        before: three_shards,
        // The last entry only keeps the run going while the operator waits for a quiet cluster.
        then: &[(0, healing::crowd), (12, healing::uncordon), (140, |_| ())],
    },
    Scenario {
        name: "a Kubernetes node with local volumes is lost",
        before: three_shards,
        then: &[(0, healing::pin_volumes), (20, |world| world.power_off("machine-2"))],
    },
    Scenario {
        name: "an option that changes in use",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "config", json!({"maxclients": 500})))],
    },
    Scenario {
        name: "a primary's process dies",
        before: three_shards,
        then: &[(0, |world| world.kill("cache-0-0", false))],
    },
    Scenario {
        name: "a primary's process dies, in memory",
        before: in_memory,
        then: &[(0, |world| world.kill("cache-0-0", false))],
    },
    Scenario {
        name: "a primary dies where none can elect",
        before: || json!({"shards": 1}),
        then: &[(0, |world| world.kill("cache-0-0", false))],
    },
    Scenario {
        name: "a primary loses nodes.conf",
        before: two_shards,
        then: &[(0, |world| world.lose_identity("cache-0-0"))],
    },
    Scenario {
        name: "a primary's pod is deleted",
        before: three_shards,
        then: &[(0, |world| world.pods.get_mut("cache-1-0").unwrap().deleting = true)],
    },
    Scenario {
        name: "all pods with new addresses",
        before: two_shards,
        then: &[(0, |world| world.pods.values_mut().for_each(|pod| pod.deleting = true))],
    },
    Scenario {
        name: "larger volumes, and a shard less",
        before: three_shards,
        then: &[
            (0, |world| world.spec["storage"]["size"] = json!("2Gi")),
            (1, |world| set_spec(world, "shards", json!(2))),
        ],
    },
    Scenario {
        name: "storage is added",
        before: || json!({"shards": 2}),
        then: &[(0, |world| world.spec = two_shards())],
    },
    Scenario {
        name: "storage of another class",
        before: two_shards,
        then: &[(0, |world| world.spec["storage"]["storageClassName"] = json!("fast"))],
    },
    Scenario {
        name: "storage of a class that does not exist, and back",
        before: two_shards,
        then: &[
            (0, |world| world.spec["storage"]["storageClassName"] = json!("missing")),
            (16, |world| world.spec = two_shards()),
        ],
    },
    Scenario {
        name: "storage shrinks",
        before: two_shards,
        then: &[(0, |world| world.spec["storage"]["size"] = json!("512Mi"))],
    },
    Scenario {
        name: "storage gets another persistence mode",
        before: three_shards,
        then: &[(0, |world| set_spec(world, "persistence", json!({"mode": "snapshot"})))],
    },
    Scenario {
        name: "a person names a primary",
        before: three_shards,
        then: &[(0, |world| {
            let desired = ("holdfast.dev/failover".to_owned(), "cache-1-1".to_owned());
            world.annotations.extend([desired]);
        })],
    },
    Scenario {
        name: "a person fences a primary",
        before: three_shards,
        then: &[(0, |world| {
            let fence = ("holdfast.dev/fenced-nodes".to_owned(), r#"["cache-1-0"]"#.to_owned());
            world.annotations.extend([fence]);
        })],
    },
    Scenario {
        name: "a reshard by hand is abandoned in every way",
        before: three_shards,
        then: &[(0, |world| {
            let commands = [
                "cache-1-0 importing 1 cache-0-0",
                "cache-0-0 migrating 1 cache-1-0",
                "cache-2-0 importing 2 cache-0-0",
                "cache-0-0 migrate 2 cache-2-0",
                "cache-2-0 stable 2",
                "cache-1-0 delslots 6000",
                "cache-0-0 node 6001 cache-2-0",
                "cache-2-0 migrating 16000 cache-0-0",
            ];
            commands.into_iter().for_each(|command| world.by_hand(command).unwrap());
        })],
    },
    Scenario {
        name: "no budgets any more",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "podDisruptionBudget", json!({"enabled": false})))],
    },
    Scenario {
        name: "restored with running pods",
        before: three_shards,
        then: &[(0, |world| world.restore(false))],
    },
    Scenario {
        name: "restored with StatefulSets",
        before: two_shards,
        then: &[(0, |world| world.restore(true))],
    },
    Scenario {
        name: "a StatefulSet is edited, and another is restarted",
        before: in_memory,
        then: &[
            (0, |world| world.edit_set("cache-0 image 2")),
            (0, |world| world.pods.get_mut("cache-0-1").unwrap().deleting = true),
            (0, World::tick),
            (0, |world| world.edit_set("cache-1 restart")),
        ],
    },
    Scenario {
        name: "hibernate, edit meanwhile, and wake",
        before: two_shards,
        then: &[
            (0, |world| world.edit_set("cache-1 restart")),
            (0, |world| set_spec(world, "hibernate", json!(true))),
            (24, |world| set_spec(world, "replicasPerShard", json!(2))),
            (26, |world| world.objects.retain(|(_, name), _| name != "cache-config")),
            (26, |world| set_spec(world, "hibernate", json!(false))),
        ],
    },
    Scenario {
        name: "hibernate during a scale-in, and wake early",
        before: three_shards,
        then: &[
            (0, |world| set_spec(world, "shards", json!(2))),
            (2, |world| set_spec(world, "hibernate", json!(true))),
            (6, |world| set_spec(world, "hibernate", json!(false))),
        ],
    },
    Scenario {
        name: "delete, with the volumes",
        before: || {
            let retention = json!({"whenDeleted": "Delete"});
            json!({"shards": 2, "storage": {"size": "1Gi", "retention": retention}})
        },
        then: &[(0, |world| world.deleting = true)],
    },
    Scenario { name: "switch Sync on and off", before: two_shards, then: durability::ON_AND_OFF },
    Scenario {
        name: "from Sync to Replicated",
        before: durability::spec,
        then: durability::MEMORY_AND_DISK,
    },
    Scenario {
        name: "recover in Replicated",
        before: crate::replicated::spec,
        then: durability::RECOVERY,
    },
    Scenario { name: "accept a loss in Sync", before: durability::spec, then: durability::LOSS },
    Scenario {
        name: "lose a primary while Sync begins",
        before: durability::spec,
        then: durability::LOSS_BEFORE_FIRST_SET,
    },
    Scenario {
        name: "protect",
        before: two_shards,
        then: &[(0, |world| set_spec(world, "deletionPolicy", json!("Protect")))],
    },
    Scenario {
        name: "delete what is protected, and let it go",
        before: || json!({"shards": 2, "deletionPolicy": "Protect"}),
        then: &[
            (0, World::delete_in_the_foreground),
            (2, |world| set_spec(world, "deletionPolicy", json!("Delete"))),
        ],
    },
];
