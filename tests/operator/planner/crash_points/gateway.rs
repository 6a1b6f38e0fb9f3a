//! The scenarios of the gateway and of Sentinel.

use serde_json::{Value, json};

use super::scenarios::Happening;

pub(super) fn standalone() -> Value {
    let (storage, persistence) = (json!({"size": "1Gi"}), json!({"mode": "aof"}));
    json!({"shards": 1, "mode": "Standalone", "storage": storage, "persistence": persistence})
}

/// Both are added. A new image, a hibernation and their removal follow.
pub(super) const STORY: &[Happening] = &[
    (0, |world| world.spec["gateway"] = json!({})),
    (0, |world| world.spec["sentinel"] = json!({"enabled": true})),
    (10, |world| world.spec["image"] = json!({"tag": "2"})),
    (45, |world| {
        assert_eq!((world.gateway.pods.len(), world.gateway.stopped), (2, 2));
        world.spec["hibernate"] = json!(true);
    }),
    (70, |world| {
        assert!(world.gateway.pods.is_empty());
        world.spec["hibernate"] = json!(false);
    }),
    (95, |world| {
        assert_eq!(world.gateway.pods.len(), 2);
        (world.spec["gateway"], world.spec["sentinel"]) = (Value::Null, Value::Null);
    }),
];

pub(super) const TLS: &[Happening] = &[
    (0, |world| world.spec["gateway"] = json!({})),
    (3, |world| world.spec["tls"] = json!({"secretName": "a"})),
    (70, |world| world.spec["tls"] = Value::Null),
];
