//! Parses CLUSTER NODES.

#![deny(clippy::indexing_slicing)]

use holdfast_wire::slot::{SLOTS, SlotSet};

/// A primary and its replicas. None of them is marked as failed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shard {
    pub(crate) id: String,
    pub(crate) primary: String,
    pub(crate) replicas: Vec<String>,
    pub(crate) epoch: u64,
    pub(crate) slots: SlotSet,
    /// A slot is MIGRATING or IMPORTING. A node reports that only about itself.
    pub(crate) has_open_slots: bool,
}

/// A line of CLUSTER NODES, whatever the node's health.
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) address: String,
    /// The announced host name, or nothing.
    pub(crate) hostname: String,
    /// The ID of its primary, or `-`.
    pub(crate) primary: String,
    /// It is the node that was asked.
    pub(crate) is_own: bool,
}

/// The host and the port. An IPv6 address need not have brackets.
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

pub(crate) fn host_of(address: &str) -> &str {
    split_address(address).map_or(address, |(host, _)| host)
}

/// `field` is `ip:port@bus-port,hostname,name=value...`.
fn client_address(field: &str, host: &str) -> String {
    let address = field.split(['@', ',']).next().unwrap_or_default();
    format!("{}{address}", if host_of(address).is_empty() { host } else { "" })
}

/// All nodes that have completed their handshake. `host` is as for [`parse`].
pub(crate) fn members(text: &str, host: &str) -> Vec<Member> {
    let member = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [id, address, flags, primary, ..] = fields.as_slice() else { return None };
        let has = |flag| flags.split(',').any(|one| one == flag);
        let hostname = address.split(',').nth(1).filter(|name| !name.contains('='));
        (!has("handshake")).then(|| Member {
            id: (*id).to_owned(),
            address: client_address(address, host),
            hostname: hostname.unwrap_or_default().to_owned(),
            primary: (*primary).to_owned(),
            is_own: has("myself"),
        })
    };
    text.lines().filter_map(member).collect()
}

/// The shards by node ID. `host` is that of the asked node, which may not know its own.
pub(crate) fn parse(text: &str, host: &str) -> Option<Vec<Shard>> {
    let (mut shards, mut replicas) = (Vec::new(), Vec::new());
    for line in text.lines().filter(|line| !line.is_empty()) {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [id, address, flags, primary, _, _, epoch, _, slots @ ..] = fields.as_slice() else {
            return None;
        };
        let has = |flag| flags.split(',').any(|one| one == flag);
        let address = client_address(address, host);
        if has("fail") || has("handshake") || has("noaddr") {
            continue;
        }
        if !has("master") {
            replicas.push((*primary, address));
            continue;
        }
        let range = |text: &&str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.parse().ok()?, last.parse().ok()?)).filter(|(a, b)| a <= b && *b < SLOTS)
        };
        let ranges = slots.iter().filter(|slot| !slot.starts_with('[')).map(range);
        let ranges: Vec<(u16, u16)> = ranges.collect::<Option<_>>()?;
        shards.push(Shard {
            id: (*id).to_owned(),
            primary: address,
            replicas: Vec::new(),
            epoch: epoch.parse().ok()?,
            slots: SlotSet::from_ranges(&ranges),
            has_open_slots: ranges.len() < slots.len(),
        });
    }
    for shard in &mut shards {
        let own = replicas.iter().filter(|(primary, _)| *primary == shard.id);
        shard.replicas = own.map(|(_, address)| address.clone()).collect();
    }
    shards.sort_by(|a, b| a.id.cmp(&b.id));
    Some(shards)
}

/// The slots that none of these shards has.
pub(crate) fn unserved(shards: &[Shard]) -> SlotSet {
    shards.iter().fold(SlotSet::full(), |rest, shard| rest.difference(&shard.slots))
}
