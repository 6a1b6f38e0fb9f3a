//! When held output is released, with the test in the role of the disk thread.

use std::net::TcpStream;
use std::sync::mpsc::Receiver;

use holdfast_wire::resp::request::encode;

use super::*;
use crate::disk::ToDisk;
use crate::engine::core::tests::{connect, say, set, with_disk};
use crate::engine::persistence::disk_events::on_message;
use crate::engine::persistence::{self, durable_offset};
use crate::messages::disk::FromDisk;
use crate::messages::mailbox;

struct World {
    core: Core,
    disk: Receiver<ToDisk>,
    sockets: Vec<TcpStream>,
}

impl World {
    fn new(policy: &str) -> Self {
        let (to_disk, disk) = mailbox(None);
        let mut core = with_disk(to_disk);
        core.persistence.set_loaded(0);
        set(&mut core, "appendonly", "yes");
        set(&mut core, "appendfsync", policy);
        let mut world = Self { core, disk, sockets: Vec::new() };
        world.end_turn();
        world
    }

    /// A new client that has sent these commands.
    fn client(&mut self, commands: &[&str]) -> ClientId {
        let (id, socket) = connect(&mut self.core);
        self.sockets.push(socket);
        for command in commands {
            say(&mut self.core, id, &command.split(' ').collect::<Vec<_>>());
        }
        id
    }

    fn stream(&mut self, commands: &[&str]) {
        for command in commands {
            let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            self.core.apply_replicated(&args, &encode(&args)).unwrap();
        }
    }

    /// Returns the clients that were sent something.
    fn end_turn(&mut self) -> BTreeSet<ClientId> {
        let core = &mut self.core;
        persistence::on_turn(core);
        crate::engine::cluster::pass_on_published(core);
        core.log.end_turn();
        core.broadcast_changes();
        end_turn(core);
        let (released, mut served) = (core.released_turn(), BTreeSet::new());
        for id in take(&mut core.to_flush) {
            let client = core.clients.get_mut(id).unwrap();
            client.flush_queued = false;
            if client.output.write_to(&mut Vec::new(), released).unwrap() > 0 {
                served.insert(id);
            }
            on_flushed(core, id);
        }
        served
    }

    /// The text and the end of what the disk thread was given since the last call.
    fn appended(&self) -> (String, Option<u64>) {
        let mut all = (String::new(), None);
        for message in self.disk.try_iter() {
            if let ToDisk::Append { batch, end } = message {
                all.0 += &String::from_utf8(batch.map_or_default(|b| b.bytes)).unwrap();
                all.1 = Some(end);
            }
        }
        all
    }
}

#[test]
fn nothing_that_shows_a_write_leaves_before_the_write_is_safe() {
    for policy in ["always", "everysec", "no"] {
        let mut world = World::new(policy);
        set(&mut world.core, "notify-keyspace-events", "KEA");
        let listeners: [&[&str]; 6] = [
            &["SUBSCRIBE __keyevent@0__:rpush"],
            &["SUBSCRIBE news"],
            &["HELLO 3", "CLIENT TRACKING ON", "LLEN k"],
            &["HELLO 3", "CLIENT TRACKING ON BCAST"],
            &["BLPOP k 0"],
            &["MONITOR"],
        ];
        let mut all: BTreeSet<ClientId> = listeners.map(|commands| world.client(commands)).into();
        world.end_turn();
        all.insert(world.client(&["MULTI", "PUBLISH news early", "RPUSH k a b", "EXEC"]));
        assert_eq!(world.end_turn(), BTreeSet::new(), "{policy}");
        all.insert(world.client(&["LLEN k"]));
        assert_eq!(world.end_turn(), BTreeSet::new(), "{policy}");
        let offset = world.appended().1.unwrap();
        on_message(&mut world.core, FromDisk::Written { offset });
        if policy == "always" {
            assert_eq!(world.end_turn(), BTreeSet::new());
            on_message(&mut world.core, FromDisk::Synced { offset });
        }
        assert_eq!(world.end_turn(), all, "{policy}");
    }
}

#[test]
fn a_message_for_other_nodes_waits_for_the_write_of_its_script() {
    let mut world = World::new("always");
    set(&mut world.core, "cluster-enabled", "yes");
    let (to_bus, bus) = mailbox(None);
    world.core.to_bus = to_bus;
    world.client(&["PUBLISH news early"]);
    world.stream(&["SET k v"]);
    world.end_turn();
    let is_sent = || bus.try_iter().any(|message| matches!(message, ToBus::Published(_)));
    assert!(!is_sent());
    let offset = world.appended().1.unwrap();
    on_message(&mut world.core, FromDisk::Synced { offset });
    assert!(is_sent());
}

#[test]
fn a_release_visits_only_the_clients_that_wait_for_it() {
    let mut world = World::new("everysec");
    let slow = world.client(&[]);
    world.core.clients.get_mut(slow).unwrap().output.push(b"its socket is full", 0);
    world.client(&["WAIT 1 0"]);
    let writer = world.client(&["SET k v"]);
    world.end_turn();
    let offset = world.appended().1.unwrap();
    on_message(&mut world.core, FromDisk::Written { offset });
    assert_eq!(world.core.to_flush, [writer]);
}

#[test]
fn a_stricter_policy_holds_from_the_turn_in_which_it_is_set() {
    let mut world = World::new("no");
    world.client(&["CONFIG SET appendfsync always", "SET k v"]);
    world.end_turn();
    let offset = world.appended().1.unwrap();
    on_message(&mut world.core, FromDisk::Written { offset });
    assert_eq!(world.end_turn(), BTreeSet::new());
}

#[test]
fn a_stream_that_pauses_inside_a_transaction_is_durable_up_to_its_multi() {
    let mut world = World::new("always");
    world.stream(&["SET first 1"]);
    let offset = world.core.log.end();
    world.stream(&["MULTI", "SET second 1"]);
    world.end_turn();
    let (text, end) = world.appended();
    assert!(text.contains("first") && !text.contains("MULTI"), "{text}");
    assert_eq!(end, Some(offset));
    on_message(&mut world.core, FromDisk::Synced { offset });

    world.stream(&["SET third 1"]);
    let reader = world.client(&["GET first"]);
    assert_eq!(world.end_turn(), [reader].into(), "reads do not wait for the EXEC");
    assert_eq!(world.appended(), (String::new(), None));
    assert_eq!(durable_offset(&world.core), Some(offset));

    world.stream(&["EXEC"]);
    let offset = world.core.log.end();
    world.stream(&["MULTI"]);
    world.end_turn();
    let (text, end) = world.appended();
    assert!(text.contains("second") && text.ends_with("EXEC\r\n"), "{text}");
    assert_eq!(end, Some(offset));
}

#[test]
fn a_late_fsync_of_the_log_before_a_full_sync_says_nothing_of_the_new_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::new("always");
    set(&mut world.core, "dir", dir.path().to_str().unwrap());
    world.core.restart_log(500);
    persistence::on_new_data(&mut world.core);
    world.end_turn();
    world.stream(&["SET k v"]);
    world.end_turn();
    let offset = world.core.log.end();
    on_message(&mut world.core, FromDisk::Synced { offset });
    on_message(&mut world.core, FromDisk::Begun);
    persistence::on_rewrite_ended(&mut world.core, 1, Ok(()));
    assert_eq!(durable_offset(&world.core), Some(500));
    on_message(&mut world.core, FromDisk::Synced { offset });
    assert_eq!(durable_offset(&world.core), Some(offset));
}

#[test]
fn a_full_disk_closes_the_writer_and_answers_readers() {
    for policy in ["always", "everysec"] {
        let mut world = World::new(policy);
        let writer = world.client(&["SET k v"]);
        crate::engine::dispatch::write_lease::speaks_of_writes(&mut world.core, writer);
        world.end_turn();
        let early = world.client(&["GET other"]);
        world.end_turn();
        on_message(&mut world.core, FromDisk::WriteRefused("No space left".to_owned()));
        let (late, refused) = (world.client(&["GET other"]), world.client(&["SET l v"]));
        cron(&mut world.core);
        assert_eq!(world.end_turn(), [early, late, refused].into());
        assert_eq!(world.core.to_close, []);
        world.core.now_ms += REFUSED_MS_MAX;
        cron(&mut world.core);
        assert_eq!(world.core.to_close, [writer]);
    }
}

#[test]
fn a_hung_disk_is_a_fault_that_holds_writers_and_pushes_but_not_readers() {
    let mut world = World::new("everysec");
    set(&mut world.core, "notify-keyspace-events", "KEA");
    let listener = world.client(&["SUBSCRIBE __keyevent@0__:set"]);
    world.end_turn();
    let writer = world.client(&["SET k v"]);
    crate::engine::dispatch::write_lease::speaks_of_writes(&mut world.core, writer);
    world.end_turn();
    let early = world.client(&["PING"]);
    let mut served_after = |ms: i64| {
        world.core.now_ms += ms;
        persistence::cron(&mut world.core);
        &world.end_turn() | &world.end_turn()
    };
    assert_eq!(served_after(0), BTreeSet::new());
    assert_eq!(served_after(STALLED_MS - 1), BTreeSet::new());
    assert_eq!(served_after(1), [early].into());
    let late = world.client(&["GET other"]);
    assert_eq!(&world.end_turn() | &world.end_turn(), [late].into());
    assert!(world.core.shared.stats.disk.fault().is_some_and(|fault| !fault.refuses_writes));
    assert_eq!(world.core.to_close, []);

    let offset = world.appended().1.unwrap();
    on_message(&mut world.core, FromDisk::Written { offset });
    assert_eq!(world.end_turn(), [listener, writer].into());
    persistence::cron(&mut world.core);
    assert_eq!(world.core.shared.stats.disk.fault(), None);
}

#[test]
fn a_filler_behind_the_effects_of_a_turn_goes_to_the_disk_without_waiting_for_a_tick() {
    let mut world = World::new("everysec");
    let filler = encode(&["REPLCONF", "GETACK", "*"]);
    world.core.log.append_raw(crate::base::effect_log::EntryKind::Filler, 0, None, &filler);
    assert!(persistence::wants_turn(&world.core));
    world.end_turn();
    assert_eq!(world.appended().1, Some(world.core.log.end()));
    assert!(!persistence::wants_turn(&world.core));
}

#[test]
fn the_loop_waits_only_for_a_short_write_that_it_has_just_started() {
    let written = |policy, value: &str| {
        let mut world = World::new(policy);
        world.client(&[&format!("SET k {value}")]);
        world.end_turn();
        world
    };
    assert!(!awaits_short_write(&written("always", "v").core));
    assert!(!awaits_short_write(&written("everysec", &"v".repeat(10_000)).core));
    let ends: [fn(&mut Core); 4] = [
        |core| on_written(core, core.log.end()),
        |core| core.turn_began_at = core.log.end(),
        |core| core.persistence.on_write_refused("full".into()),
        |core| core.persistence.held.is_stalled = true,
    ];
    for (case, end) in ends.into_iter().enumerate() {
        let mut world = written("everysec", "v");
        assert!(awaits_short_write(&world.core));
        end(&mut world.core);
        assert!(!awaits_short_write(&world.core), "case {case}");
    }
}
