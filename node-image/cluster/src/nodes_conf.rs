//! The nodes.conf format: the cluster state that a node keeps across restarts.
//!
//! There is one line per node, in the format of Redis 7.2, followed by a line of variables:
//!
//! ```text
//!   <id> <ip>:<port>@<bus port>,<hostname>,shard-id=<id> <flags> <primary or -> <ping> <pong>
//!        <epoch> <link state> <slot or range>... [<slot>->-<id>]... [<slot>-<-<id>]...
//!   vars currentEpoch <n> lastVoteEpoch <n>... clusterId <id> edition <n>
//! ```
//!
//! The cluster id identifies the cluster that the volume belongs to (`foreign_volume.rs`). The
//! edition increases with each saved text, which tells the newer of two copies. With arbiters there
//! is a variable `voters`, and their addresses end in `,arbiter=yes`. Durable mode adds
//! `copy:<shard>` and, for each shard, `inSync:<shard>` and `committed:<shard>` (`in_sync.rs`).
//!
//! Volatile fields (timestamps, PFAIL flags, link states) are written as constants. Equal state
//! then gives equal text, and redundant writes can be skipped. Unknown fields are ignored. A
//! malformed line is an error that names the line, because a node with partial state could vote
//! twice.

use std::collections::BTreeMap;
use std::net::IpAddr;

use holdfast_wire::id::{ClusterId, NodeId, ShardId};
use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::voters::Voters;

use crate::event::{Millis, Ticket};
use crate::in_sync::InSync;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::ownership::Ownership;
use crate::peer::Peer;
use crate::sorted_map::SortedMap;
use crate::transit::Transit;

/// The text is not a nodes.conf.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to read nodes.conf, line {line}: {reason}")]
pub struct Error {
    /// Which line, from 1.
    pub line: usize,
    /// What is wrong with it.
    pub reason: &'static str,
}

/// The contents of a nodes.conf.
#[derive(Debug, Clone, Default)]
pub(crate) struct Saved {
    pub(crate) id: NodeId,
    pub(crate) shard: Option<ShardId>,
    pub(crate) primary: Option<NodeId>,
    pub(crate) config_epoch: u64,
    pub(crate) current_epoch: u64,
    pub(crate) last_vote_epoch: u64,
    pub(crate) peers: SortedMap<NodeId, Peer>,
    pub(crate) slots: Ownership,
    pub(crate) migrating: BTreeMap<Slot, NodeId>,
    pub(crate) importing: BTreeMap<Slot, NodeId>,
    pub(crate) transit: Transit,
    pub(crate) voters: Voters,
    pub(crate) in_sync: InSync,
    /// It replaced its primary and had no lease since.
    pub(crate) entering: bool,
    /// That primary, which can still pass on its vote.
    pub(crate) predecessor: Option<NodeId>,
    /// It was moved to another shard and has no copy of that shard's data yet.
    pub(crate) has_foreign_data: bool,
    /// Its data is that of an earlier node, whose nodes.conf was lost.
    pub(crate) has_orphaned_data: bool,
    /// The cluster that the node belongs to. `None` in a file written by Redis or Valkey.
    pub(crate) cluster: Option<ClusterId>,
    /// The edition number; 0 if Holdfast did not write the text.
    pub(crate) edition: u64,
}

/// Formats a node's state, without the trailing edition: see [`numbered`].
pub(crate) fn print(node: &Node) -> String {
    let mut text = String::new();
    let aux = |hostname: &str, shard: Option<ShardId>| match shard {
        Some(shard) => format!(",{hostname},shard-id={shard}"),
        None => format!(",{hostname}"),
    };
    let role = if node.is_primary() { "master" } else { "slave" };
    text += &format!(
        "{} {}:{}@{}{} myself,{role} {} 0 0 {} connected{}",
        node.id(),
        node.ip().map_or_default(|ip| ip.to_string()),
        node.own_port(),
        node.config().bus_port,
        aux(&node.config().hostname, Some(node.shard())),
        node.primary().map_or_else(|| "-".to_owned(), |id| id.to_string()),
        node.own_config_epoch().max(node.config_epoch()),
        slot_tokens(&node.slots.of(node.id())),
    );
    text += &motion_tokens(node);
    text += "\n";
    for (id, peer) in node.peers.iter() {
        let mut flags = if peer.is_replica { "slave".to_owned() } else { "master".to_owned() };
        for (flag, when) in [
            (",fail", peer.failed()),
            (",noaddr", peer.ip.is_none()),
            (",nofailover", peer.no_failover),
        ] {
            flags += if when { flag } else { "" };
        }
        text += &format!(
            "{id} {}:{}@{}{} {flags} {} 0 0 {} connected{}\n",
            peer.ip.map_or_default(|ip| ip.to_string()),
            peer.port,
            peer.bus_port,
            aux(&peer.hostname, peer.shard) + if peer.is_arbiter { ",arbiter=yes" } else { "" },
            peer.primary.map_or_else(|| "-".to_owned(), |id| id.to_string()),
            peer.config_epoch,
            slot_tokens(&node.slots.of(*id)),
        );
    }
    let voted = if node.config().is(Mutant::ForgetsItsVote) { 0 } else { node.last_vote_epoch() };
    text += &format!("vars currentEpoch {} lastVoteEpoch {voted}", node.current_epoch());
    text += if node.leases.entering { " leaseEntry 1" } else { "" };
    if let Some(id) = node.leases.predecessor.filter(|_| node.leases.entering) {
        text += &format!(" predecessor {id}");
    }
    text += if node.terms.has_foreign_data { " foreignData 1" } else { "" };
    text += if node.terms.has_orphaned_data { " orphanedData 1" } else { "" };
    text += &node.transit.tokens();
    if *node.voters() != Voters::default() && !node.config().is(Mutant::ForgetsItsVoters) {
        text += &format!(" voters {}", node.voters());
    }
    node.in_sync.print(&mut text);
    text += &node.cluster().map_or_default(|id| format!(" clusterId {id}"));
    text
}

/// The complete text, with its edition number.
pub(crate) fn numbered(text: &str, ticket: Ticket) -> String {
    format!("{text} edition {}\n", ticket.0)
}

/// Which text a node starts from: nodes.conf or its journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// The journal, which has a later edition for the same node.
    Journal,
    /// The file.
    File,
    /// The file, and the journal must never be used again. The file has no edition or belongs to
    /// another node, so a person or another server put it there on purpose.
    FileAlone,
}

/// Compares nodes.conf with the text of its journal.
///
/// # Errors
/// The journal's text is invalid. It was written completely, so it may be from a later version.
pub fn choose(journal: &str, file: &str) -> Result<Choice, Error> {
    let journal = read(journal)?;
    // An invalid file is reported when the caller reads it next.
    let Ok(file) = read(file) else { return Ok(Choice::File) };
    Ok(match file.edition {
        _ if journal.id != file.id => Choice::FileAlone,
        0 => Choice::FileAlone,
        edition if journal.edition > edition => Choice::Journal,
        _ => Choice::File,
    })
}

/// The slots of a line, each with a space before it.
pub(crate) fn slot_tokens(slots: &SlotSet) -> String {
    let flag = |(start, end): (u16, u16)| {
        if start == end { format!(" {start}") } else { format!(" {start}-{end}") }
    };
    slots.ranges().into_iter().map(flag).collect()
}

/// The MIGRATING and IMPORTING marks, for our own line.
pub(crate) fn motion_tokens(node: &Node) -> String {
    let out = node.open_slots.migrating().iter().map(|(slot, to)| format!(" [{slot}->-{to}]"));
    let into = node.open_slots.importing().iter().map(|(slot, from)| format!(" [{slot}-<-{from}]"));
    out.chain(into).collect()
}

/// Parses a text written by [`print`], Redis or Valkey.
pub(crate) fn read(text: &str) -> Result<Saved, Error> {
    let mut saved = Saved::default();
    let mut seen_myself = false;
    let mut lines = 0;
    for (at, line) in text.lines().enumerate() {
        lines = at + 1;
        let flags: Vec<_> = line.split_ascii_whitespace().collect();
        let result = match flags.as_slice() {
            [] => Ok(()),
            ["vars", variables @ ..] => read_variables(&mut saved, variables),
            _ => read_node(&mut saved, &flags).map(|myself| seen_myself |= myself),
        };
        result.map_err(|reason| Error { line: at + 1, reason })?;
    }
    if !seen_myself {
        return Err(Error { line: lines, reason: "no line is flagged myself" });
    }
    saved.current_epoch = saved
        .peers
        .values()
        .map(|peer| peer.config_epoch)
        .fold(saved.current_epoch.max(saved.config_epoch), u64::max);
    Ok(saved)
}

fn read_variables(saved: &mut Saved, flags: &[&str]) -> Result<(), &'static str> {
    for pair in flags.chunks(2) {
        let [name, value] = pair else { return Err("a variable has no value") };
        if saved.transit.read(name, value)? || saved.in_sync.read(name, value)? {
            continue;
        }
        if *name == "clusterId" {
            saved.cluster = Some(value.parse().map_err(|_| "invalid cluster id")?);
            continue;
        }
        if *name == "predecessor" {
            saved.predecessor = Some(value.parse().map_err(|_| "invalid predecessor")?);
            continue;
        }
        if *name == "voters" {
            saved.voters = value.parse().map_err(|_| "invalid voters")?;
            continue;
        }
        let value = value.parse().map_err(|_| "a variable is not a number");
        match *name {
            "currentEpoch" => saved.current_epoch = value?,
            "lastVoteEpoch" => saved.last_vote_epoch = value?,
            "edition" => saved.edition = value?,
            "foreignData" => saved.has_foreign_data = value? != 0,
            "orphanedData" => saved.has_orphaned_data = value? != 0,
            "leaseEntry" => saved.entering = value? != 0,
            _ => {}
        }
    }
    Ok(())
}

/// Reads the line of one node; true when it is our own.
fn read_node(saved: &mut Saved, tokens: &[&str]) -> Result<bool, &'static str> {
    let [id, address, flags, primary, _ping, _pong, epoch, _link, slots @ ..] = tokens else {
        return Err("too few fields");
    };
    let id: NodeId = id.parse().map_err(|_| "invalid node id")?;
    let mut peer = read_address(address)?;
    let mut myself = false;
    for flag in flags.split(',') {
        match flag {
            "myself" => myself = true,
            "slave" => peer.is_replica = true,
            "fail" => peer.fail_since = Some(Millis(0)),
            "nofailover" => peer.no_failover = true,
            "master" | "fail?" | "handshake" | "noaddr" | "noflags" => {}
            _ => return Err("unknown flag"),
        }
    }
    peer.primary = match *primary {
        "-" => None,
        id => Some(id.parse().map_err(|_| "invalid primary id")?),
    };
    peer.config_epoch = epoch.parse().map_err(|_| "invalid config epoch")?;
    let owned = read_slots(saved, slots)?;
    saved.slots.assign(&owned, id);
    if myself {
        saved.id = id;
        saved.shard = peer.shard;
        saved.primary = peer.primary;
        saved.config_epoch = peer.config_epoch;
    } else {
        saved.peers.insert(id, peer);
    }
    Ok(myself)
}

/// Reads `ip:port@bus,hostname,name=value,...`.
fn read_address(flag: &str) -> Result<Peer, &'static str> {
    let mut parts = flag.split(',');
    let address = parts.next().unwrap_or_default();
    let (ip, ports) = address.rsplit_once(':').ok_or("the address has no port")?;
    let (port, bus_port) = match ports.split_once('@') {
        Some((port, bus_port)) => (port, Some(bus_port)),
        None => (ports, None),
    };
    let port: u16 = port.parse().map_err(|_| "invalid port")?;
    let bus_port = match bus_port {
        Some(bus_port) => bus_port.parse().map_err(|_| "invalid bus port")?,
        None => port
            .checked_add(10_000)
            .ok_or("the port is too high for the default bus port (port + 10000)")?,
    };
    let ip = match ip {
        "" => None,
        ip => Some(ip.parse::<IpAddr>().map_err(|_| "invalid IP address")?),
    };
    let hostname = parts.next().unwrap_or_default().to_owned();
    let mut peer = Peer { ip, port, bus_port, hostname, ..Peer::default() };
    for part in parts {
        peer.is_arbiter |= part == "arbiter=yes";
        if let Some(("shard-id", shard)) = part.split_once('=') {
            peer.shard = Some(shard.parse().map_err(|_| "invalid shard id")?);
        }
    }
    Ok(peer)
}

fn read_slots(saved: &mut Saved, flags: &[&str]) -> Result<SlotSet, &'static str> {
    const REASON: &str = "invalid slot";
    let slot = |flag: &str| flag.parse().ok().and_then(Slot::new).ok_or(REASON);
    let mut owned = SlotSet::new();
    for flag in flags {
        if let Some(motion) = flag.strip_prefix('[').and_then(|flag| flag.strip_suffix(']')) {
            if let Some((number, to)) = motion.split_once("->-") {
                saved.migrating.insert(slot(number)?, to.parse().map_err(|_| REASON)?);
            } else if let Some((number, from)) = motion.split_once("-<-") {
                saved.importing.insert(slot(number)?, from.parse().map_err(|_| REASON)?);
            } else {
                return Err(REASON);
            }
            continue;
        }
        let (start, end) = flag.split_once('-').unwrap_or((flag, flag));
        let (start, end) = (slot(start)?, slot(end)?);
        if start > end {
            return Err(REASON);
        }
        owned.extend((start.0..=end.0).map(Slot));
    }
    Ok(owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOCK: &str = "\
07c37dfeb235213a872192d90877d0cd55635b91 127.0.0.1:30004@31004,host-4 slave \
e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca 0 1426238317239 4 connected
67ed2db8d677e59ec4a4cefb06858cf2a1a89fa1 [::1]:30002@31002 master - 0 1426238316232 2 connected \
5461-10922
292f8b365bb7edb5e285caf0b7e6ddc7265d2f4f :0@0 master,noaddr,fail - 1426238316232 0 3 \
disconnected 10923-16383
e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca 127.0.0.1:30001@31001,,shard-id=\
00000000000000000000000000000000000000aa,new=field myself,master - 0 0 1 connected 0-5459 5460 \
[93-<-292f8b365bb7edb5e285caf0b7e6ddc7265d2f4f]
vars currentEpoch 6 lastVoteEpoch 5 laterVariable 9
";

    #[test]
    fn reads_what_a_stock_server_wrote() {
        let text = STOCK.replace("[::1]", "::1");
        let saved = read(&text).unwrap();
        assert_eq!(saved.id.to_string(), "e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca");
        assert_eq!((saved.current_epoch, saved.last_vote_epoch, saved.config_epoch), (6, 5, 1));
        assert_eq!(saved.peers.len(), 3);
        assert_eq!(saved.slots.of(saved.id).ranges(), [(0, 5460)]);
        assert!(saved.slots.is_complete());
        assert_eq!(saved.importing.len(), 1);
        let [replica, ..] = saved.peers.values().collect::<Vec<_>>()[..] else { panic!() };
        assert_eq!((replica.hostname.as_str(), replica.primary), ("host-4", Some(saved.id)));
    }

    #[test]
    fn of_two_texts_of_a_node_the_later_is_known() {
        let stock = STOCK.replace("[::1]", "::1");
        let edition = |n: u64| stock.replace("laterVariable 9", &format!("edition {n}"));
        assert_eq!(choose(&edition(8), &edition(7)), Ok(Choice::Journal));
        assert_eq!(choose(&edition(7), &edition(7)), Ok(Choice::File));
        assert_eq!(choose(&edition(6), &edition(7)), Ok(Choice::File));
        assert_eq!(choose(&edition(8), &stock), Ok(Choice::FileAlone), "somebody put it there");
        let reset = edition(9).replace("e7d1eecce10f", "a7d1eecce10f");
        assert_eq!(choose(&edition(8), &reset), Ok(Choice::FileAlone), "it is another node now");
        assert_eq!(choose(&edition(8), "garbage"), Ok(Choice::File));
        assert_eq!(choose("garbage", &edition(8)).unwrap_err().line, 1);
    }

    #[test]
    fn garbage_is_an_error_that_names_the_line() {
        assert_eq!(read("garbage\n").unwrap_err().line, 1);
        assert_eq!(read(&STOCK.replace("5461-10922", "5461-20000")).unwrap_err().line, 2);
        assert_eq!(read("vars currentEpoch 1 lastVoteEpoch 0").unwrap_err().line, 1);
        let cut = &STOCK[..STOCK.find("myself").unwrap()];
        assert!(read(cut).is_err(), "a file cut in the middle of our own line");
    }
}
