//! Rejects replicas that lack a feature which the data or the stream uses.
//!
//! They would refuse the snapshot or skip the commands, and so lose writes unnoticed.
//!
//! ```text
//!   online ── first use ──> disconnected ── reconnects ──> an error with the reason
//!                                 └── no data needs the feature ──> full sync
//! ```

use super::feed::{Replica, Stage, name, push};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Ctx;
use crate::engine::persistence;

/// The `REPLCONF capa` of a replica that has [`Feature::Redis8`].
pub(crate) const REDIS_8_CAPABILITY: &str = "holdfast-rdb-14";

/// The same for [`Feature::Types`].
pub(crate) const TYPES_CAPABILITY: &str = "holdfast-types";

/// Something that Redis 7.0 lacks.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Feature {
    /// Expiring hash fields.
    FieldExpiry,
    /// RDB versions 12 to 14, and the commands and options of Redis 8.8.
    Redis8,
    /// The commands and options of Valkey 9.
    Valkey9,
    /// The types of `holdfast-types`, and the commands of Redis 8.10.
    Types,
    /// Databases other than 0 in cluster mode.
    Databases,
}

impl Feature {
    const ALL: [Self; 5] =
        [Self::Types, Self::FieldExpiry, Self::Redis8, Self::Valkey9, Self::Databases];

    fn is_in_data(self, core: &Core) -> bool {
        let store = &core.store;
        match self {
            Self::Valkey9 => false,
            Self::Types => store.has_objects() || core.search.is_used(),
            Self::Databases => core.is_sharded() && store.total_len() > store.len(0),
            Self::FieldExpiry => store.has_expiring_fields(),
            Self::Redis8 => {
                store.has_extended_streams()
                    || store.limits().redis_dialect && store.has_expiring_fields()
            }
        }
    }

    /// A client that only stores the snapshot does not parse it.
    fn suits(self, replica: &Replica) -> bool {
        replica.snapshot_only
            || replica.is_observer
            || match self {
                Self::FieldExpiry | Self::Valkey9 => replica.holds_fields,
                Self::Redis8 => replica.knows_redis_8,
                Self::Types => replica.knows_types,
                // Valkey 9 has them. A Holdfast node only claims that version.
                Self::Databases => {
                    replica.knows_types || replica.holds_fields && replica.node_id.is_none()
                }
            }
    }

    fn requirement(self) -> &'static str {
        match self {
            Self::FieldExpiry => {
                "the data has hashes with field expiry, which require a replica of Holdfast or Valkey 9"
            }
            Self::Valkey9 => {
                "commands of Valkey 9 are in use, which require a replica of Holdfast or Valkey 9"
            }
            Self::Types => {
                "JSON, probabilistic types, time series, arrays, vector sets, search or commands \
                 of Redis 8.10 are in use, which require a replica of Holdfast"
            }
            Self::Databases => {
                "databases other than 0 are in use, which in cluster mode require a replica of \
                 Holdfast or Valkey 9"
            }
            Self::Redis8 => {
                "commands or formats of Redis 8 are in use, which require a replica of Holdfast"
            }
        }
    }

    fn lacking(self, core: &Core, is_meant: impl Fn(Stage) -> bool) -> Vec<ClientId> {
        let all = core.replication.feed.replicas.iter();
        all.filter(|one| !self.suits(one) && is_meant(one.stage)).map(|one| one.client).collect()
    }
}

/// Where the stream uses a feature.
#[derive(Debug, Default)]
pub(super) struct Use {
    /// It may have been used since the last turn ended.
    is_recent: bool,
    /// It is not used after this offset, unless the data needs it now.
    until: u64,
}

/// Records that the effects of this turn need a feature.
pub(crate) fn note_use(core: &mut Core, feature: Feature) {
    core.replication.feed.uses[feature as usize].is_recent = true;
}

impl Ctx<'_> {
    /// Records that this command's effects need a feature.
    pub(crate) fn effect_needs(&mut self, feature: Feature) {
        note_use(self.core, feature);
    }

    /// Records that this request needs a feature, although its effects do not. A replayed
    /// request reaches this node's own replicas unchanged.
    pub(crate) fn request_needs(&mut self, feature: Feature) {
        if self.is_replay() {
            self.effect_needs(feature);
        }
    }
}

/// True if the replica understands the whole stream after `offset`.
pub(super) fn understands(core: &mut Core, client: ClientId, offset: u64) -> bool {
    Feature::ALL.into_iter().all(|feature| {
        let used = &core.replication.feed.uses[feature as usize];
        let is_unused = offset >= used.until && !used.is_recent && !feature.is_in_data(core);
        is_unused || feature.suits(core.replication.feed.of(client, core.now_ms))
    })
}

/// Disconnects incompatible replicas at the end of a turn, before the stream is sent.
pub(super) fn on_turn(core: &mut Core) {
    // A replica that refuses a SELECT would run the next requests, even FLUSHDB, in database 0.
    let has_several = core.store.config().databases > 1 && core.is_sharded();
    if has_several && core.log.turn().iter().any(|entry| entry.db != 0) {
        core.replication.feed.uses[Feature::Databases as usize].is_recent = true;
    }
    for feature in Feature::ALL {
        let (is_in_data, is_loading) =
            (feature.is_in_data(core), persistence::boot::is_loading(core));
        let used = &mut core.replication.feed.uses[feature as usize];
        used.is_recent |= is_in_data;
        // The log offset is known only once loading ends.
        if !used.is_recent || is_loading {
            continue;
        }
        // A turn that begins with such data may change it before it removes it.
        *used = Use { is_recent: is_in_data, until: core.log.end() };
        for client in
            feature.lacking(core, |stage| !matches!(stage, Stage::Greeting | Stage::Waiting))
        {
            tracing::warn!(
                "Disconnecting replica {}: {}",
                name(core, client),
                feature.requirement()
            );
            if let Some(replica) = core.replication.feed.get_mut(client) {
                replica.stage = Stage::Greeting;
            }
            core.close(client);
        }
    }
}

/// Sends an error to incompatible replicas before their snapshot is made. They would reject it on
/// every attempt.
pub(super) fn refuse_waiting(core: &mut Core) {
    for feature in Feature::ALL {
        for client in
            feature.lacking(core, |stage| stage == Stage::Waiting && feature.is_in_data(core))
        {
            let why = feature.requirement();
            tracing::warn!("Cannot synchronize replica {}: {why}", name(core, client));
            push(core, client, format!("-ERR {why}\r\n").into_bytes());
            core.replication.feed.replicas.retain(|replica| replica.client != client);
            core.close_after_reply(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;
    use crate::engine::core::tests::{connect, core, say};
    use crate::engine::replication;

    /// Connects a replica that announces `version`. Returns it and the socket for its replies.
    fn follow(core: &mut Core, version: &str, offset: u64) -> (ClientId, TcpStream) {
        let (id, other) = connect(core);
        say(core, id, &["REPLCONF", "version", version]);
        let stream = core.replication.stream_id().to_string();
        say(core, id, &["PSYNC", &stream, &(offset + 1).to_string()]);
        (id, other)
    }

    /// A stock replica that is online when the first field gets an expiry knows neither HPEXPIREAT
    /// nor HSETEX, which carries HINCRBY. It would acknowledge everything but miss the increments.
    #[test]
    fn a_replica_that_would_miss_writes_is_cut_off() {
        for (version, stays) in [("8.1.0", false), ("9.1.0", true)] {
            let mut core = core();
            let (client, _other) = connect(&mut core);
            let start = core.log.end();
            let (replica, _its) = follow(&mut core, version, start);
            say(&mut core, client, &["HSETEX", "h", "KEEPTTL", "FIELDS", "1", "f", "1"]);
            replication::on_turn(&mut core);
            assert_eq!(core.replication.feed.count_online(), 1, "nothing expires yet");
            say(&mut core, client, &["HEXPIRE", "h", "100", "FIELDS", "1", "f"]);
            say(&mut core, client, &["HPERSIST", "h", "FIELDS", "1", "f"]);
            replication::on_turn(&mut core);
            assert_eq!(core.replication.feed.count_online(), usize::from(stays), "{version}");
            assert_eq!(core.clients.get(replica).unwrap().close_now, !stays);
            // It must not resume from its old offset.
            let (again, _its) = follow(&mut core, version, start);
            let stage = core.replication.feed.of(again, 0).stage;
            assert_eq!(stage == Stage::Online, stays, "{version}");
        }
    }

    #[test]
    fn a_request_of_valkey_9_is_not_forwarded_to_a_replica_that_lacks_it() {
        for request in [
            "MSETEX 1 k v",
            "SET k w IFEQ v",
            "DELIFEQ k v",
            "HSETEX h FIELDS 1 f v",
            "HGETEX h PERSIST FIELDS 1 f",
            "HGETDEL h FIELDS 1 f",
        ] {
            let mut core = core();
            let _replicas = ["8.1.0", "9.1.0"].map(|version| follow(&mut core, version, 0));
            let args: Vec<_> = request.split(' ').map(str::as_bytes).collect();
            core.apply_replicated(&args, &holdfast_wire::resp::request::encode(&args)).unwrap();
            replication::on_turn(&mut core);
            assert_eq!(core.replication.feed.count_online(), 1, "{request}");
        }
    }

    #[test]
    fn an_older_replica_is_cut_off_only_by_effects_that_have_no_older_form() {
        for (request, stays) in [
            ("DELEX k IFNE x", true),
            ("INCREX n EX 9", true),
            ("XDELEX s DELREF IDS 1 1", true),
            ("XTRIM s MAXLEN 0 KEEPREF", true),
            ("XTRIM s MAXLEN 0 DELREF", false),
            ("XADD s IDMP p m * f v", false),
            ("XNACK s g FAIL IDS 1 1 FORCE", false),
            ("BITOP ONE d k", false),
            ("ZUNIONSTORE k 1 z AGGREGATE COUNT", false),
        ] {
            let mut core = core();
            let (client, _other) = connect(&mut core);
            let _replica = follow(&mut core, "9.1.0", 0);
            for line in ["SET k v", "XADD s 1 f v", "XGROUP CREATE s g 0", request] {
                say(&mut core, client, &line.split(' ').collect::<Vec<_>>());
            }
            replication::on_turn(&mut core);
            assert_eq!(core.replication.feed.count_online(), usize::from(stays), "{request}");
        }
    }

    /// Connects a replica that announces all other features, and perhaps the types.
    fn follow_as_holdfast(core: &mut Core, knows_types: bool, offset: u64) -> (Stage, TcpStream) {
        let (id, other) = connect(core);
        say(core, id, &["REPLCONF", "version", "9.1.0", "capa", REDIS_8_CAPABILITY]);
        if knows_types {
            say(core, id, &["REPLCONF", "capa", TYPES_CAPABILITY]);
        }
        let stream = core.replication.stream_id().to_string();
        say(core, id, &["PSYNC", &stream, &(offset + 1).to_string()]);
        (core.replication.feed.of(id, 0).stage, other)
    }

    /// The key is gone before the turn ends, so only the stream shows that the type was used. A
    /// node that relays its primary's stream or receives a slot must notice that too.
    #[test]
    fn a_replica_without_the_types_is_cut_off_at_their_first_use_by_any_route() {
        let payload = {
            let mut core = core();
            core.apply_loaded(&[b"BF.ADD", b"k", b"a"]).unwrap();
            let (value, _) = core.store.take(0, b"k", 0).unwrap();
            holdfast_store::rdb::dump_payload(&value, &core.store.limits())
        };
        let lines = ["ARSET k 0 a", "JSON.SET k $ 1", "TS.ADD k * 1", "BF.ADD k a", "CF.ADD k a"];
        let lines = lines.into_iter().chain(["CMS.INITBYDIM k 2 2", "TOPK.RESERVE k 1"]);
        let lines = lines.chain(["TDIGEST.CREATE k", "VADD k VALUES 1 1 a"]);
        let requests = lines.map(|line| line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        for request in requests.chain([vec![&b"RESTORE"[..], b"k", b"0", &payload]]) {
            for is_relayed in [false, true] {
                let mut core = core();
                let (client, _other) = connect(&mut core);
                let _replicas = [false, true].map(|knows| follow_as_holdfast(&mut core, knows, 0));
                for args in [&request[..], &[&b"DEL"[..], b"k"]] {
                    let bytes = holdfast_wire::resp::request::encode(args);
                    if is_relayed {
                        core.apply_replicated(args, &bytes).unwrap();
                    } else {
                        core.clients.get_mut(client).unwrap().input.extend(bytes);
                        crate::engine::dispatch::go_on(&mut core, client);
                    }
                }
                replication::on_turn(&mut core);
                let case = format!("{}, relayed: {is_relayed}", request[0].escape_ascii());
                assert_eq!(core.replication.feed.count_online(), 1, "{case}");
                assert_ne!(follow_as_holdfast(&mut core, false, 0).0, Stage::Online, "{case}");
                assert_eq!(follow_as_holdfast(&mut core, true, 0).0, Stage::Online, "{case}");
            }
        }
    }
}
