//! Parses CLUSTER NODES, and the reply that starts a full synchronization.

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

/// The host and the port. An IPv6 address need not have brackets.
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

pub(crate) fn host_of(address: &str) -> &str {
    split_address(address).map_or(address, |(host, _)| host)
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
        let address = address.split(['@', ',']).next()?;
        let address = format!("{}{address}", if host_of(address).is_empty() { host } else { "" });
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

/// The replication ID and the offset in `+FULLRESYNC`.
pub(crate) fn full_sync(line: &str) -> Option<(String, u64)> {
    let mut words = line.strip_prefix("+FULLRESYNC ")?.split(' ');
    Some((words.next()?.to_owned(), words.next()?.parse::<i64>().ok()?.try_into().ok()?))
}
