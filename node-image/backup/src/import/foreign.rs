//! Any server that speaks PSYNC, as the follower's source.
//!
//! ```text
//!   view.rs     who has which slots          settle.rs   keys that are copied whole
//!   copy.rs     slots from a snapshot        mirror.rs   libraries, search definitions, the record
//! ```
//!
//! What is known about a primary lasts as long as the connection to it. A broken connection, a
//! failover and a restart of the agent are therefore one case: all is rebuilt from the target.

mod copy;
mod mirror;
mod settle;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::ledger::Point;
use holdfast_wire::slot::SlotSet;

use super::locate::Source;
use super::psync::Links;
use super::record::Record;
use super::route::Router;
use super::source::Primary;
use crate::error::{Error, Reason, Result};
use crate::follower::{self, Destination, Request, ShardView, Size, View};
use crate::net::Sockets;
use crate::target::Target;
use copy::LastSync;
pub(super) use copy::Transfer;
use mirror::Held;

/// One thread serves all shards, so a silent one delays the others by this much.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(10);

/// What belongs to following one primary.
struct Stream {
    links: Links,
    router: Router,
    /// The slots whose positions are in its history. The router knows their inexact keys.
    followed: SlotSet,
    /// The keys that are due are copied when the slots have reached this offset.
    goal: u64,
    /// Its libraries and definitions are only those that the target had.
    is_recalled: bool,
}

pub(crate) struct Foreign<'a> {
    pub(super) source: Source<'a>,
    /// Sorted by their IDs.
    pub(super) primaries: Vec<Primary>,
    /// By address.
    streams: BTreeMap<String, Stream>,
    /// The addresses of connections that may have a reply left over.
    broken: BTreeSet<String>,
    /// An import's copy has no readers, has the record, and is loaded between the steps.
    is_import: bool,
    pub(super) record: Record,
    held: Held,
    /// A view fails rather than change `primaries`.
    pub(super) is_pinned: bool,
    /// The slots that an import may copy without a new check of the source.
    pub(super) approved: SlotSet,
    /// The address and the slots of the copy that an import needs next.
    pub(super) wanted: Option<(String, SlotSet)>,
    /// Why a stream could not be continued.
    pub(super) cause: Option<Error>,
    /// Why a primary is missing.
    failure: Option<Error>,
    /// By address.
    syncs: BTreeMap<String, LastSync>,
    discovered: Option<Instant>,
    resharded: Option<Instant>,
    goals_set: Instant,
}

fn lost(address: &str) -> Error {
    Reason::SourceUnavailable.error(format!("lost the connection to {address}"))
}

impl<'a> Foreign<'a> {
    /// Connects only when it is used.
    pub(crate) fn for_standby(job: &'a ImportJob, sockets: &'a Sockets) -> Self {
        let source = Source::new(job, Vec::new(), sockets).with_timeout(STANDBY_TIMEOUT);
        Self { is_import: false, ..Self::for_import(source, Record::default()) }
    }

    pub(super) fn for_import(source: Source<'a>, record: Record) -> Self {
        Self {
            source,
            primaries: Vec::new(),
            streams: BTreeMap::new(),
            broken: BTreeSet::new(),
            is_import: true,
            record,
            held: Held::default(),
            is_pinned: false,
            approved: SlotSet::new(),
            wanted: None,
            cause: None,
            failure: None,
            syncs: BTreeMap::new(),
            discovered: None,
            resharded: None,
            goals_set: Instant::now(),
        }
    }

    /// Gives the positions that name an address the source's present name, if it has their history.
    /// A promoted replica has another address, and stored positions may name a Holdfast by address.
    pub(crate) fn pass_on(
        source: &mut dyn follower::Source<Target>,
        target: &mut Target,
    ) -> Result {
        let positions = target.positions();
        let own = positions.of(&positions.slots_where(|one| one.cluster.contains(':')));
        let view = (!own.is_empty()).then(|| source.view()).transpose()?;
        let is_new = |view: &View| own.iter().any(|(_, one)| one.cluster != view.cluster);
        let Some(view) = view.filter(is_new) else { return Ok(()) };
        let mut points = own.iter().filter_map(|(_, one)| one.point.as_ref());
        if points.any(|at| view.shards.iter().any(|shard| shard.shares(&at.stream).is_some())) {
            for (slots, position) in own.iter() {
                let mut position = position.clone();
                position.cluster.clone_from(&view.cluster);
                if !view.cluster.contains(':') {
                    position.point.take_if(|_| position.inexact_from.take().is_some());
                }
                target.advance(slots, position);
            }
        }
        target.commit()
    }

    /// After an error, the connection to that primary is not used again.
    fn with<T>(
        &mut self,
        address: &str,
        call: impl FnOnce(&Source<'a>, &mut Primary, &mut Stream) -> Result<T>,
    ) -> Result<T> {
        let primary = self.primaries.iter_mut().find(|one| one.server.address == address);
        let found = primary.zip(self.streams.get_mut(address));
        let found = found.filter(|_| !self.broken.contains(address));
        let (primary, stream) = found.ok_or_else(|| lost(address))?;
        call(&self.source, primary, stream).inspect_err(|_| _ = self.broken.insert(address.into()))
    }

    /// The slots that a stream continues.
    pub(super) fn followed(&self) -> SlotSet {
        self.streams.values().fold(SlotSet::new(), |all, stream| all.union(&stream.followed))
    }

    /// How many changes it has seen that cannot be expirations.
    pub(super) fn writes(&self) -> u64 {
        self.streams.values().map(|stream| stream.router.writes).sum()
    }

    /// Makes [`Foreign::lag`] count everything that the source has done so far.
    pub(super) fn set_goals(&mut self, is_final: bool) -> Result {
        for address in self.streams.keys().cloned().collect::<Vec<_>>() {
            self.with(&address, |_, primary, stream| {
                stream.router.set_goal(is_final);
                primary.info().map(|info| stream.goal = info.number("master_repl_offset"))
            })?;
        }
        Ok(())
    }

    /// The bytes that are left to reach the goals.
    pub(super) fn lag(&self, target: &Target) -> u64 {
        let positions = target.positions();
        let lag = |stream: &Stream| {
            let own = positions.of(&stream.followed);
            let offset = own.iter().map(|(_, one)| one.point.as_ref().map_or(0, |at| at.offset));
            let bytes = stream.goal.saturating_sub(offset.min().unwrap_or(u64::MAX));
            bytes.max(stream.router.is_behind().into())
        };
        self.streams
            .values()
            .filter(|stream| !stream.followed.is_empty())
            .map(lag)
            .fold(0, u64::saturating_add)
    }
}

impl follower::Source<Target> for Foreign<'_> {
    fn view(&mut self) -> Result<View> {
        self.streams.values_mut().for_each(|stream| stream.links.pump());
        self.observe()
    }

    fn settle(&mut self, view: &View, target: &mut Target) -> Result {
        self.settle_all(view, target)
    }

    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        let from = Point { stream: shard.end.stream.clone(), offset: from };
        self.with(&shard.name, |source, primary, stream| {
            stream.links.read((source, primary), &from, bytes_max)
        })
    }

    fn apply(&mut self, request: &Request<'_>, target: &mut Target) -> Result<Option<SlotSet>> {
        let point = target.position_mut().and_then(|position| position.point.as_ref());
        let at = (point.map_or(0, |point| point.offset), request.db);
        let doubts = self.record.doubts;
        let (is_applied, is_changed) = self.with(&request.shard.name, |_, primary, stream| {
            let is_applied = stream.router.apply(request, at.0, primary, target)?;
            if let Some(position) = target.position_mut().filter(|_| stream.router.take_added()) {
                position.inexact_from = position.inexact_from.into_iter().chain([at]).min();
            }
            let is_changed = std::mem::take(&mut stream.router.has_new_libraries)
                || primary.search.is_changed
                || doubts.and(stream.router.doubts()) != doubts;
            Ok((is_applied, is_changed))
        })?;
        // These must be stored with the position that passes the request.
        if is_changed {
            self.mirror_streams(target)?;
        }
        Ok((!is_applied).then(|| request.slots.clone()))
    }

    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut Target) -> Result<u64> {
        if self.is_resharding() {
            return Ok(0);
        }
        self.check_pace(shard, slots)?;
        if self.is_import {
            self.wanted = Some((shard.name.clone(), slots.clone()));
            return Ok(0);
        }
        if self.syncs.is_empty() && target.positions().is_empty() {
            for address in self.streams.keys().cloned().collect::<Vec<_>>() {
                self.with(&address, |_, primary, _| super::preflight::check_keys(primary, target))?;
            }
        }
        self.swap(&shard.name, slots, target)
    }

    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        let primary = self.primaries.iter_mut().find(|one| one.server.address == shard.name);
        let size = primary.ok_or_else(|| lost(&shard.name))?.size(&shard.slots);
        size.inspect_err(|_| _ = self.broken.insert(shard.name.clone()))
    }
}
