//! The scenario of RedisUsers. The model checks every login.

use serde_json::json;

use super::scenarios::Scenario;

pub(super) const SCENARIOS: &[Scenario] = &[Scenario {
    name: "RedisUsers rotate through a failover and a scale-out",
    before: || json!({"shards": 1, "auth": {"redisUsers": {"enabled": true}}}),
    then: &[
        (0, |world| ["a", "b"].into_iter().for_each(|name| world.put_user(name, json!({})))),
        (12, |world| world.put_user("a", json!({"rotation": {"request": 1}}))),
        (13, |world| world.kill("cache-0-0", false)),
        (17, |world| world.put_user("a", json!({"rotation": {"request": 2}}))),
        (18, |world| world.spec["shards"] = json!(2)),
        (20, |world| world.delete_user("b")),
        (22, |world| world.users.secrets.clear()),
        (50, |world| world.now_ms += 3_700_000),
        (56, |world| assert_eq!(world.user_state("a"), "NodesAgree a3")),
    ],
}];
