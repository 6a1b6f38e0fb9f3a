//! The data side of a host in durable mode: clients, the log, its fsync, and replication.
//!
//! It uses the real commit rule. The stream, each fsync and each acknowledgement lag at random.

use std::collections::BTreeMap;

use holdfast_cluster::commit::{Commit, LogState};
use holdfast_cluster::{Event, ReplicationFacts, RoleChange};
use holdfast_wire::bus::in_sync::Member;

use super::history::{Reply, Tip};
use super::migration::{self, Migrations};
use super::{ROUND_MS, checks};
use crate::acked_writes::bits;
use crate::network::HostId;
use crate::replication::{self, SAMPLES};
use crate::world::World;

/// A replica's connection, to a host in one incarnation and term.
type Link = (HostId, u32, u64);

/// What a host has besides its node.
#[derive(Debug, Default)]
pub(crate) struct Server {
    pub(super) log: Tip,
    /// The part of it that is fsynced.
    pub(super) file: Tip,
    /// The part of it that counts as held in memory.
    applied: Tip,
    /// The copy that a clean shutdown has saved, until the next process has loaded it.
    saved_copy: Option<u64>,
    /// The file is lost, or a full sync has invalidated it and the new one is incomplete.
    pub(super) lacks_file: bool,
    /// It has lacked its data since it started.
    pub(super) is_empty: bool,
    /// Nothing is fsynced until then.
    pub(super) stalls_until: u64,
    pub(super) commit: Commit,
    pub(super) migrations: Migrations,
    replies: Vec<Reply>,
    term: u64,
    link: Option<Link>,
    /// When the running full sync completes.
    sync_ends: Option<u64>,
    /// On a primary: the last acknowledgement on each connection.
    acks: BTreeMap<HostId, (Member, u64)>,
}

impl Server {
    pub(super) fn set_role(&mut self, role: &RoleChange) {
        let (RoleChange::Primary { reign: term } | RoleChange::ReplicaOf { reign: term, .. }) =
            role;
        self.commit.set_role(role);
        if std::mem::replace(&mut self.term, *term) != *term {
            self.replies.clear();
            self.acks.clear();
            (self.link, self.sync_ends, self.migrations) = Default::default();
        }
    }
}

/// The process has died. Any part of the log that was not fsynced may survive. Some exits of a
/// node with a copy in memory are clean, and save all of it.
pub(crate) fn on_crash(world: &mut World, host: HostId, keeps_data: bool) {
    checks::crashed(world, host);
    let is_lost = !keeps_data && checks::may_lose_data(world, host);
    let server = &mut world.hosts[host].server;
    let can_save = keeps_data && !server.lacks_file;
    let saved_copy = server.commit.copy_in_memory().filter(|_| can_save && world.dice.percent(30));
    if saved_copy.is_some() {
        server.file = server.log;
        world.coverage.fault("clean shutdowns");
    } else if is_lost || checks::is_in_memory(world, host) {
        checks::note_loss(world, host);
    }
    let (history, host_state) = (&mut world.durable.history, &mut world.hosts[host]);
    let lacks_file = is_lost || host_state.server.lacks_file;
    let Server { log, file, .. } = host_state.server;
    let offset = world.dice.between(history.offset(file), history.offset(log));
    let log = if lacks_file { 0 } else { history.truncate(log, offset) };
    history.note_held(host, file, log);
    host_state.server = Server {
        log,
        file: log,
        lacks_file,
        is_empty: lacks_file,
        saved_copy,
        ..Server::default()
    };
    (host_state.has_data_mark, host_state.keys) = (lacks_file, u64::from(log != 0));
}

/// A dead process will find none of its data.
pub(super) fn lose_files(world: &mut World, host: HostId) {
    let host_state = &mut world.hosts[host];
    host_state.server = Server { lacks_file: true, is_empty: true, ..Server::default() };
    (host_state.has_data_mark, host_state.keys) = (true, 0);
}

/// The process has loaded its file.
pub(crate) fn on_loaded(world: &mut World, host: HostId) -> Result<(), String> {
    let host_state = &mut world.hosts[host];
    host_state.offset = world.durable.history.offset(host_state.server.log);
    let server = &mut host_state.server;
    server.commit.note_loaded(host_state.offset);
    server.saved_copy.take().into_iter().for_each(|copy| server.commit.note_saved(copy));
    report(world, host)
}

fn report(world: &mut World, host: HostId) -> Result<(), String> {
    let commit = world.hosts[host].server.commit.report().clone();
    let facts = ReplicationFacts { commit, ..replication::facts(world, host) };
    world.give(host, world.hosts[host].incarnation, Event::Replication(facts))
}

/// One round of every running host.
pub(crate) fn round(world: &mut World) -> Result<(), String> {
    for host in 0..world.hosts.len() {
        if world.hosts[host].is_arbiter || !world.hosts[host].runs(world.now) {
            continue;
        }
        fsync(world, host);
        if let RoleChange::ReplicaOf { id, .. } = world.hosts[host].role {
            replicate(world, host, world.hosts.iter().position(|other| other.id == id));
        } else {
            migration::step(world, host)?;
            serve(world, host);
        }
        commit(world, host)?;
    }
    checks::members_are_complete(world)
}

fn fsync(world: &mut World, host: HostId) {
    let host_state = &mut world.hosts[host];
    let server = &mut host_state.server;
    let is_stalled = server.stalls_until.max(host_state.disk_fails_until) > world.now;
    if !is_stalled && !server.is_empty && world.dice.percent(70) {
        world.durable.history.note_held(host, server.file, server.log);
        (server.file, server.lacks_file) = (server.log, false);
    }
}

/// True if a command on the host's data would run now.
pub(super) fn may_serve(world: &World, host: HostId) -> bool {
    let host_state = &world.hosts[host];
    let (has_lease, commit) =
        (host_state.lease.allows(host_state.local(world.now)), &host_state.server.commit);
    let may = if commit.applies() { commit.may_serve(has_lease) } else { has_lease };
    may && host_state.runs(world.now) && host_state.paused_until <= world.now
}

fn serve(world: &mut World, host: HostId) {
    if !may_serve(world, host) || world.idle.contains(host) {
        return;
    }
    let (durable, host_state) = (&mut world.durable, &mut world.hosts[host]);
    let server = &mut host_state.server;
    let open = host_state.serves & !server.migrations.closed();
    let refuses = server.commit.applies() && server.commit.lacks_copies();
    for sample in bits(open & 0b1_0001_0001 << world.dice.index(SAMPLES.len() / 2)) {
        if !refuses && world.dice.percent(durable.write_percent) {
            server.log = durable.history.append(server.log, sample);
            world.coverage.accepted_writes += 1;
        }
        if durable.is_promised {
            server.replies.push(durable.history.read(server.log, sample));
        }
    }
}

fn link_to(world: &World, host: HostId) -> Link {
    (host, world.hosts[host].incarnation, world.hosts[host].server.term)
}

fn replicate(world: &mut World, host: HostId, primary: Option<HostId>) {
    let now = world.now;
    let primary = primary.filter(|primary| {
        let host_state = &world.hosts[*primary];
        let is_primary = matches!(host_state.role, RoleChange::Primary { .. });
        host_state.node.is_some() && is_primary && !host_state.server.is_empty
    });
    let link = primary.map(|primary| link_to(world, primary));
    let host_state = &mut world.hosts[host];
    if host_state.server.link != link || link.is_none() || world.loss > 0 && world.dice.percent(5) {
        (host_state.server.link, host_state.server.sync_ends, host_state.link_up) =
            (None, None, false);
    }
    let flows = |from: &HostId| world.hosts[*from].runs(now) && world.network.reaches(host, *from);
    let Some(primary) = primary.filter(flows).filter(|_| world.dice.percent(80)) else { return };
    let (source, source_id) = (world.hosts[primary].server.log, world.hosts[primary].id);
    let sends_full_sync = world.hosts[primary].server.commit.may_send_full_sync();
    let (history, host_state) = (&world.durable.history, &mut world.hosts[host]);
    let server = &mut host_state.server;
    if server.link.is_none() {
        let may_continue = !server.is_empty && history.continues(source, server.log);
        if may_continue && world.dice.percent(95) {
            server.commit.resume_stream();
        } else if sends_full_sync && server.commit.begin_full_sync() {
            server.sync_ends = Some(now + world.dice.between(20, 400));
        } else {
            return;
        }
        server.link = link;
    }
    if server.sync_ends.take_if(|ends| *ends <= now).is_some() {
        (server.file, server.lacks_file, server.is_empty) = (0, true, false);
        server.stalls_until = now + world.dice.between(20, 200);
    } else if server.sync_ends.is_some() {
        return;
    }
    server.log = source;
    let file = (!server.lacks_file).then_some(server.file);
    let held = if server.commit.is_in_memory() { Some(server.log) } else { file };
    let copy = server.commit.acknowledges_as().zip(held);
    let ack = copy.map(|(copy, held)| (Member { node: host_state.id, copy }, history.offset(held)));
    (host_state.link_up, host_state.copy_of) = (true, Some(source_id));
    host_state.data.streamed(host_state.local(now));
    world.hosts[primary].server.acks.extend(ack.map(|ack| (host, ack)));
}

fn commit(world: &mut World, host: HostId) -> Result<(), String> {
    let mut acks = std::mem::take(&mut world.hosts[host].server.acks);
    // A closed connection goes unnoticed during a partition.
    acks.retain(|replica, _| {
        world.hosts[*replica].server.link == Some(link_to(world, host))
            || !world.network.reaches(host, *replica)
    });
    let (durable, host_state) = (&mut world.durable, &mut world.hosts[host]);
    let (now, server) = (host_state.local(world.now), &mut host_state.server);
    let synced = (!server.lacks_file).then(|| durable.history.offset(server.file));
    let log = LogState { end: durable.history.offset(server.log), synced, is_absent: false };
    if server.commit.is_in_memory() {
        let before = std::mem::replace(&mut server.applied, server.log);
        let before = if durable.history.continues(server.log, before) { before } else { 0 };
        durable.history.note_held(host, before, server.log);
    }
    server.is_empty &= !server.commit.is_confirmed();
    let is_news = server.commit.advance(now, log, &acks.values().copied().collect::<Vec<_>>());
    server.acks = acks;
    (host_state.offset, host_state.keys) = (log.end, u64::from(log.end > 0));
    server.replies.retain(|_| durable.is_promised);
    let committed = server.commit.offset();
    server.commit.note_committed_write(committed);
    for reply in server.replies.extract_if(.., |reply| reply.offset <= committed) {
        durable.history.deliver(host, reply, world.config.min_copies)?;
        durable.served_at[host] = world.now;
        world.coverage.checked_replies += 1;
    }
    if !is_news && world.now % 200 >= ROUND_MS {
        return Ok(());
    }
    report(world, host)
}
