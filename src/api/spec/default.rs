//! The spec of a manifest that has only `shards: 1`.

use super::RedisClusterSpec;

impl Default for RedisClusterSpec {
    #[expect(clippy::default_trait_access, reason = "the types are in the struct's definition")]
    fn default() -> Self {
        Self {
            shards: 1,
            replicas_per_shard: super::one(),
            mode: Default::default(),
            databases: None,
            gateway: None,
            sentinel: None,
            arbiters: Default::default(),
            image: Default::default(),
            resources: Default::default(),
            max_memory: None,
            storage: None,
            persistence: Default::default(),
            durability: Default::default(),
            backup: None,
            bootstrap: None,
            standby: None,
            config: Default::default(),
            auth: Default::default(),
            tls: None,
            networking: Default::default(),
            scheduling: Default::default(),
            pod_template: Default::default(),
            stateful_set: None,
            monitoring: Default::default(),
            pod_disruption_budget: Default::default(),
            update: Default::default(),
            rebalance: Default::default(),
            failover: Default::default(),
            scale_in: Default::default(),
            autoscaling: Default::default(),
            data_loss_policy: None,
            deletion_policy: Default::default(),
            paused: false,
            hibernate: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_the_smallest_manifest() {
        let parsed: RedisClusterSpec = serde_json::from_str(r#"{"shards": 1}"#).unwrap();
        assert_eq!(parsed, RedisClusterSpec::default());
    }
}
