//! A running Holdfast cluster as a source. Its nodes treat the agent as an observer.

mod copy;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::ledger::{Handoff, Lineage, Point};
use holdfast_wire::slot::SlotSet;

use super::{ShardView, Size, Source, View};
use crate::error::{Error, Reason, Result};
use crate::import::Locator;
use crate::net::{Connection, Refusal, Sockets, text};
use crate::psync::{self, Answer, Reader};
use crate::target::Target;

/// One thread serves all shards, so a silent one delays the others by this much.
const TIMEOUT: Duration = Duration::from_secs(3);
/// After one timeout, the others have had as long.
const LATE_TIMEOUT: Duration = Duration::from_millis(100);
/// How long to wait for bytes that a node has reported. A lost connection gives no error.
const STREAM_TIMEOUT: Duration = Duration::from_secs(8);
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);
/// Kept before the last read, for slots that have missed a step and for batches that have failed.
const BEHIND_BYTES: usize = 4 << 20;

struct Primary {
    server: Connection,
    /// The handoffs that this connection has got, with their revision.
    handoffs: Option<(u64, Vec<Handoff>)>,
    reader: Reader,
}

impl Primary {
    fn ask(&mut self) -> Result {
        let known = self.handoffs.as_ref().map(|(revision, _)| revision.to_string());
        let args: Vec<&str> = ["HOLDFAST", "LINEAGE"].into_iter().chain(known.as_deref()).collect();
        self.server.send(&args)
    }

    fn answer(&mut self) -> Result<Lineage> {
        let mut lineage: Lineage = self.server.json_reply()?;
        match &self.handoffs {
            Some((revision, known)) if *revision == lineage.revision => {
                lineage.ledger.handoffs.clone_from(known);
            }
            _ => self.handoffs = Some((lineage.revision, lineage.ledger.handoffs.clone())),
        }
        Ok(lineage)
    }

    /// A link that fails is opened again by the next read that needs it.
    fn pump(&mut self) {
        if let Err(error) = self.reader.pump(0, STREAM_TIMEOUT) {
            tracing::info!("The source's stream has ended: {error}.");
        }
    }
}

pub(crate) struct Live<'a> {
    locator: Locator<'a>,
    cluster_id: String,
    is_standalone: bool,
    /// By address.
    primaries: BTreeMap<String, Primary>,
    /// Every node's address, for when the job's own leads nowhere.
    members: Vec<String>,
    discovered: Option<Instant>,
    /// Why the last discovery has missed a primary.
    failure: Option<Error>,
    turns: usize,
}

impl<'a> Live<'a> {
    /// `None` if the source is another server, or has no cluster ID.
    pub(crate) fn connect(job: &'a ImportJob, sockets: &'a Sockets) -> Result<Option<Self>> {
        let mut locator = Locator::new(job, Vec::new(), sockets).with_timeout(TIMEOUT);
        let address = locator.first_address()?;
        let reply = locator.connect(&address)?.try_call(&["HOLDFAST", "LINEAGE"])?;
        if Refusal::of(&reply) == Refusal::Gateway {
            return Reason::InvalidSettings.fail(format!(
                "{address} is a gateway; set spec.standby.source.address to the source's nodes"
            ));
        }
        let is_unknown = Refusal::of(&reply).is_unknown();
        let is_managed = serde_json::from_str::<Lineage>(&text(&reply))
            .map_or(!is_unknown, |lineage| !lineage.cluster_id.is_empty());
        Ok(is_managed.then(|| Self {
            locator,
            cluster_id: String::new(),
            is_standalone: false,
            primaries: BTreeMap::new(),
            members: Vec::new(),
            discovered: None,
            failure: None,
            turns: 0,
        }))
    }

    /// An address can pass to a pod of another cluster.
    fn open(&self, address: &str) -> Result<Connection> {
        let mut server = self.locator.connect(address)?;
        if server.lineage()?.cluster_id == self.cluster_id {
            return Ok(server);
        }
        Err(server.error("the node belongs to another cluster"))
    }

    /// Connects to the job's address, which says what the source is, or else to a known node.
    fn open_seed(&mut self) -> Result<Connection> {
        let seed = self.locator.first_address().and_then(|address| {
            let mut server = self.locator.connect(&address)?;
            Ok((server.lineage()?, server))
        });
        match seed {
            Ok((lineage, server)) => {
                (self.cluster_id, self.is_standalone) = (lineage.cluster_id, lineage.is_standalone);
                Ok(server)
            }
            Err(error) => {
                let other = self.members.get(self.turns % self.members.len().max(1));
                other.and_then(|address| self.open(address).ok()).ok_or(error)
            }
        }
    }

    fn add(&mut self, server: Connection) {
        let primary = Primary { server, handoffs: None, reader: Reader::default() };
        self.primaries.insert(primary.server.address.clone(), primary);
    }

    /// The nodes take turns to be asked, because one may be cut off from the others.
    fn discover(&mut self) -> Result {
        (self.turns, self.failure) = (self.turns.wrapping_add(1), None);
        let mut seed = self.primaries.is_empty().then(|| self.open_seed()).transpose()?;
        if self.is_standalone {
            // Its address leads to the primary, and those of its pods may be unreachable.
            self.members.clear();
            seed.into_iter().for_each(|server| self.add(server));
            return Ok(());
        }
        let turn = self.turns % self.primaries.len().max(1);
        let known = self.primaries.values_mut().nth(turn).map(|primary| &mut primary.server);
        let Some(server) = seed.as_mut().or(known) else { return Ok(()) };
        let asked = server.address.clone();
        let shards = self.locator.learn_peers(server).and_then(|()| server.shards("CLUSTER"));
        let shards = shards.inspect_err(|_| drop(self.primaries.remove(&asked)))?;
        let all = shards.iter().flat_map(|shard| shard.replicas.iter().chain([&shard.primary]));
        self.members = all.cloned().collect();
        let is_replica = |address: &String| shards.iter().any(|one| one.replicas.contains(address));
        self.primaries.retain(|address, _| !is_replica(address));
        for shard in &shards {
            if !self.primaries.contains_key(&shard.primary) {
                match self.open(&shard.primary) {
                    Ok(server) => self.add(server),
                    Err(error) => self.failure = Some(error),
                }
            }
        }
        Ok(())
    }

    /// Another connection to the primary that has this stream.
    fn open_link(&self, address: &str, stream: &str) -> Result<Connection> {
        let mut link = self.locator.connect(address)?;
        let lineage = link.lineage()?;
        // Otherwise a node that has restarted since the view would seem to have lost the bytes.
        if lineage.end.stream != stream {
            return Err(link.error("the node has another stream by now"));
        }
        // A replica that is cut off stops relaying. It has the same stream, but not all of it.
        if self.is_standalone && lineage.slots.is_empty() {
            return Err(link.error("the node that has answered is not the primary"));
        }
        Ok(link)
    }

    /// `None` if the node no longer has the next byte.
    fn resume(&self, address: &str, from: &Point) -> Result<Option<Connection>> {
        let mut link = self.open_link(address, &from.stream)?;
        psync::observe(&mut link, &["capa", "psync2"])?;
        match psync::request(&mut link, Some(from))? {
            (Answer::Continue(stream), _) if stream == from.stream => {}
            (Answer::NoHistory, _) => return Ok(None),
            (_, line) => return Err(link.refusal(&line)),
        }
        tracing::info!("Following {} from offset {}.", link.address, from.offset);
        Ok(Some(link))
    }

    /// Reads what has arrived, so that the source need not keep it.
    fn pump(&mut self) {
        self.primaries.values_mut().for_each(Primary::pump);
    }

    fn primary(&mut self, shard: &ShardView) -> Result<&mut Primary> {
        let lost = || Reason::SourceUnavailable.error(format!("lost {}", shard.name));
        self.primaries.get_mut(&shard.name).ok_or_else(lost)
    }

    /// A call that fails may leave its reply behind, so its connection is closed.
    fn call<T>(
        &mut self,
        shard: &ShardView,
        call: impl FnOnce(&mut Primary) -> Result<T>,
    ) -> Result<T> {
        call(self.primary(shard)?).inspect_err(|_| drop(self.primaries.remove(&shard.name)))
    }
}

impl Source<Target> for Live<'_> {
    fn view(&mut self) -> Result<View> {
        if self.primaries.is_empty()
            || self.discovered.is_none_or(|at| at.elapsed() > DISCOVERY_INTERVAL)
        {
            self.failure = self.discover().err().or(self.failure.take());
            self.discovered = Some(Instant::now());
        }
        let (mut shards, mut failure) = (Vec::new(), None);
        self.primaries.retain(|_, one| one.ask().map_err(|error| failure = Some(error)).is_ok());
        self.primaries.retain(|address, primary| {
            let timeout = if failure.is_some() { LATE_TIMEOUT } else { TIMEOUT };
            let answer = primary.server.set_timeout(timeout).and_then(|()| primary.answer());
            match answer.and_then(|one| primary.server.set_timeout(TIMEOUT).map(|()| one)) {
                Ok(lineage) => {
                    // In standalone mode, only a new connection leads to a new primary.
                    let is_kept = lineage.is_standalone == self.is_standalone
                        && !(self.is_standalone && lineage.slots.is_empty());
                    let mut shard = ShardView::of(address.clone(), lineage);
                    if !is_kept {
                        shard.slots = SlotSet::new();
                    }
                    shards.push(shard);
                    is_kept
                }
                Err(error) => {
                    failure = Some(error);
                    false
                }
            }
        });
        self.failure = failure.or(self.failure.take());
        self.pump();
        match self.failure.clone() {
            Some(error) if shards.is_empty() => Err(error),
            failure => {
                let (cluster, is_standalone) = (self.cluster_id.clone(), self.is_standalone);
                Ok(View { cluster, is_standalone, shards, failure })
            }
        }
    }

    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        let reader = &mut self.primary(shard)?.reader;
        if reader.end_point().stream != shard.end.stream || !reader.has(from) {
            *reader = Reader::at(Point { stream: shard.end.stream.clone(), offset: from });
        }
        reader.want(from, bytes_max)?;
        let end = reader.end_point();
        if reader.link.is_none() && end.offset < from + bytes_max as u64 {
            // What is buffered may end within a transaction, so it is useless without the rest.
            let Some(link) = self.resume(&shard.name, &end)? else { return Ok(None) };
            self.primary(shard)?.reader.link = Some(link);
        }
        let primary = self.primary(shard)?;
        primary.pump();
        Ok(Some(primary.reader.read(from, bytes_max, BEHIND_BYTES)))
    }

    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut Target) -> Result<u64> {
        self.copy_slots(shard, slots, target)
    }

    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        let sizes = self.call(shard, |primary| primary.server.slot_sizes())?;
        Ok(Some(crate::net::sum_of(&sizes, &shard.slots)))
    }
}
