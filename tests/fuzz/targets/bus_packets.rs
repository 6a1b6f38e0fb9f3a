//! Sequences of packets into a cluster node, from members and from a stranger, on links that they
//! opened and on those that the node did.
//!
//! Whatever they say: the node goes on, says nothing that a peer could not read, sleeps between its
//! turns, and can start again from what it wrote down.
#![no_main]

use arbitrary::Arbitrary;
use holdfast_cluster::{Config, Event, LinkId, Millis, Node};
use holdfast_wire::bus::in_sync::{self, Handoff, Member, Record, Register};
use holdfast_wire::bus::{Body, Holdfast, decode, encode, lease, light, outcome};
use holdfast_wire::id::{ClusterId, NodeId, ShardId};
use holdfast_wire::slot::SlotSet;
use holdfast_wire::voters::{Announcement, SETS_MAX, Voters, arbiters};
use libfuzzer_sys::fuzz_target;

/// This node, its replica, and another shard; the fifth is nobody.
const IDS: [&str; 5] = [
    "1111111111111111111111111111111111111111",
    "2222222222222222222222222222222222222222",
    "3333333333333333333333333333333333333333",
    "4444444444444444444444444444444444444444",
    "5555555555555555555555555555555555555555",
];

const NODES_CONF: &str = "\
1111111111111111111111111111111111111111 10.0.0.1:1@11,,\
shard-id=1111111111111111111111111111111111111111 myself,master - 0 0 1 connected 0-8000
2222222222222222222222222222222222222222 10.0.0.2:1@11 slave \
1111111111111111111111111111111111111111 0 0 1 connected
3333333333333333333333333333333333333333 10.0.0.3:1@11 master - 0 0 2 connected 8001-16383
4444444444444444444444444444444444444444 10.0.0.4:1@11 slave \
3333333333333333333333333333333333333333 0 0 2 connected
vars currentEpoch 2 lastVoteEpoch 1 copy:1111111111111111111111111111111111111111 1
";

#[derive(Debug, Arbitrary)]
struct Said {
    link: u8,
    sender: u8,
    follows: u8,
    kind: u8,
    counts: (u8, u8),
    epochs: (u32, u32, u32),
    /// The first byte of slots, how many, and what they are.
    slots: (u16, u8, u8),
    ours: bool,
    flags: u16,
    message_flags: u8,
    body: Vec<u8>,
    /// Ids in the body are hard to guess: one is put at this place.
    id_at: Option<(u8, u8)>,
    after_ms: u16,
}

const CLUSTER: &str = IDS[0];

fn id(n: u8) -> NodeId {
    IDS[usize::from(n) % IDS.len()].parse().expect("an id")
}

fn in_sync_frame(said: &Said) -> Vec<u8> {
    let (sender, other) = (id(said.sender), id(said.follows));
    let bit = |n: u8| said.flags >> n & 1 == 1;
    let slots = SlotSet::from_ranges(&[(said.slots.0 % 16384, 16383)]);
    let handoff = Handoff { target: other, shard: ShardId(other.0), slots: slots.clone() };
    let record = |more: u64| Record {
        loss_id: more,
        version: (said.counts.0.into(), u64::from(said.counts.1) + more),
        is_active: bit(0),
        primary: other,
        members: said.body.iter().take(4).map(|n| Member { node: id(*n), copy: 1 }).collect(),
        witnesses: said.body.iter().skip(4).take(4).map(|n| id(*n)).collect(),
        slots: slots.clone(),
        slots_epoch: said.epochs.1.into(),
        handoffs: bit(1).then(|| handoff.clone()).into_iter().collect(),
    };
    let promised = (said.epochs.0.into(), other);
    let accepted = bit(2).then(|| (promised, record(1)));
    let register = Register { record: record(0), promised, accepted };
    let shard = ShardId(id(said.message_flags).0);
    let recovery_rank = bit(4).then_some(u64::from(bit(3)));
    let extent = in_sync::LogExtent { recovery_rank, ..in_sync::LogExtent::default() };
    let (is_reply, resigns) = (bit(3), bit(4));
    in_sync::encode(&in_sync::Packet { sender, shard, is_reply, resigns, register, extent })
}

/// One of the frames that only our own kind knows, or else a published one.
fn any_frame(said: &Said, now: Millis) -> Vec<u8> {
    use lease::Step::{Ask, Grant, Here, Know, Release};
    let (sender, step) = (id(said.sender), usize::from(said.counts.0));
    match said.kind % 16 {
        12 => lease::encode(&lease::Lease {
            sender,
            step: [Ask, Grant, Here, Know, Release][step % 5],
            asked_at_ms: now
                .0
                .wrapping_add_signed(i64::from(said.epochs.0 as i32) << (said.flags % 40)),
            config_epoch: said.epochs.1.into(),
            lease_ms: said.epochs.2,
        }),
        11 if said.ours => in_sync_frame(said),
        13 => outcome::encode(&outcome::Outcome {
            sender,
            step: [outcome::Step::Ask, outcome::Step::Void, outcome::Step::Open][step % 3],
            number: said.epochs.0.into(),
            owner: id(said.follows),
            slots: SlotSet::from_ranges(&[(said.slots.0 % 16384, 16383)]),
        }),
        14 => {
            let (channel, message) = (vec![said.follows], said.body.clone());
            light::encode(&Body::Publish { channel, message, sharded: said.ours })
        }
        15 => with_cluster_id(said),
        _ => frame(said),
    }
}

/// A heartbeat that says which cluster it is of, this one as a rule: that makes a member.
fn with_cluster_id(said: &Said) -> Vec<u8> {
    let frame = frame(&Said {
        kind: said.counts.0 % 3,
        counts: (0, 0),
        ours: true,
        body: Vec::new(),
        ..*said
    });
    let Ok(mut packet) = decode(&frame) else { return frame };
    if let Body::Ping(beat) | Body::Pong(beat) | Body::Meet(beat) = &mut packet.body {
        let bit = |n: u8| said.counts.1 >> n & 1 == 1;
        let cluster = if bit(0) { Some(ClusterId::default()) } else { CLUSTER.parse().ok() };
        let (lost_data, take_over, leases) = (bit(1), bit(2), !bit(3));
        beat.extensions.holdfast =
            Some(Holdfast { cluster, lame: lost_data, take_over, leases, ..Holdfast::default() });
        let three =
            |first: u8| arbiters([0, 1, 2].map(|n| id(first % 8 + n))).filter(|_| first < 192);
        let mut voters = Voters::default();
        for byte in said.body.iter().take(SETS_MAX - 1) {
            voters = if *byte == 0 { voters.completed() } else { voters.changing_to(three(*byte)) };
        }
        beat.extensions.voters =
            (!bit(4)).then_some(Announcement { voters, is_stored: bit(5), is_confirmed: bit(6) });
    }
    encode(&packet)
}

/// A frame by the published layout, not by our encoder.
fn frame(said: &Said) -> Vec<u8> {
    let mut frame = vec![0; 2256];
    let mut put = |at: usize, bytes: &[u8]| frame[at..at + bytes.len()].copy_from_slice(bytes);
    let id = |n: u8| IDS[usize::from(n) % IDS.len()].as_bytes();
    put(0, b"RCmb");
    put(9, &[1]);
    put(12, &u16::from(said.kind % 12).to_be_bytes());
    put(15, &[said.counts.0 % 4]);
    put(20, &said.epochs.0.to_be_bytes());
    put(28, &said.epochs.1.to_be_bytes());
    put(36, &said.epochs.2.to_be_bytes());
    put(40, id(said.sender));
    let first = usize::from(said.slots.0) % 2048;
    let last = (first + usize::from(said.slots.1)).min(2048);
    put(80 + first, &vec![said.slots.2; last - first]);
    if usize::from(said.follows) < IDS.len() {
        put(2128, id(said.follows));
    }
    put(2215, &[said.counts.1 % 3]);
    if said.ours {
        put(2216, b"HFST\x01");
    }
    put(2248, &[0, 11]);
    put(2250, &said.flags.to_be_bytes());
    put(2253, &[said.message_flags]);
    let mut body = said.body.clone();
    if let Some((at, n)) = said.id_at
        && let Some(cell) = body.get_mut(usize::from(at)..usize::from(at) + 40)
    {
        cell.copy_from_slice(id(n));
    }
    frame.extend(body);
    let length = frame.len() as u32;
    frame[4..8].copy_from_slice(&length.to_be_bytes());
    frame
}

struct World {
    node: Node,
    now: Millis,
    links: Vec<LinkId>,
    /// The newest nodes.conf.
    text: String,
}

impl World {
    fn new(config: Config) -> Self {
        let node = Node::new(config, Some(NODES_CONF), [7; 32]).expect("a sound file");
        let mut world =
            Self { node, now: Millis(1_700_000_000_000), links: Vec::new(), text: String::new() };
        world.notify(Event::Tick);
        for number in 0..5 {
            let link = LinkId::inbound(number);
            let [peer_ip, local_ip] = [number as u8 + 1, 1].map(|n| [10, 0, 0, n].into());
            world.notify(Event::Accepted { link, peer_ip, local_ip });
            world.links.push(link);
        }
        world
    }

    fn notify(&mut self, event: Event) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let ready = self.node.handle(self.now, event);
            assert!(ready.wake_at > self.now, "it would never sleep");
            // Of equal packets to many one is enough.
            if let Some(send) = ready.send.last() {
                let is_sound = lease::decode(&send.frame).is_ok()
                    || light::decode(&send.frame).is_ok()
                    || in_sync::decode(&send.frame).is_ok()
                    || outcome::decode(&send.frame).is_ok()
                    || decode(&send.frame).is_ok();
                assert!(is_sound);
            }
            for requested in &ready.connect {
                let local_ip = [10, 0, 0, 1].into();
                // Links pile up when the node is told of new addresses again and again.
                if self.links.len() < 64 {
                    self.links.push(requested.link);
                    events.push(Event::Connected { link: requested.link, local_ip });
                } else {
                    events.push(Event::ConnectFailed { link: requested.link, refused: true });
                }
            }
            if let Some(persist) = ready.persist {
                events.push(Event::Persisted { ticket: persist.ticket });
                self.text = persist.text;
            }
        }
    }
}

fuzz_target!(|packets: Vec<Said>| {
    let has_id = packets.len() % 2 == 1;
    let cluster_id = CLUSTER.parse().ok().filter(|_| has_id);
    let config = Config { cluster_id, arbiter: packets.len() % 5 == 4, ..Config::default() };
    let mut world = World::new(config.clone());
    world.notify(Event::Booted { has_data_mark: false, keys: 0 });
    for said in packets.iter().take(24) {
        let link = world.links[usize::from(said.link) % world.links.len()];
        world.now = world.now.plus(u64::from(said.after_ms));
        world.notify(Event::Packet { link, frame: any_frame(said, world.now) });
    }
    world.now = world.now.plus(60_000);
    world.notify(Event::Tick);
    let again = Node::new(config, Some(&world.text), [8; 32]);
    assert_eq!(again.expect("it starts again").id(), world.node.id());
});
