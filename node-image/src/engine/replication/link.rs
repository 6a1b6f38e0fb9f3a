//! A replica's link to its primary: connect, handshake, full sync, then the stream.
//!
//! ```text
//!   Resting ─> Connecting ─> Greeting (PING, AUTH, REPLCONF...) ─> Asking (PSYNC)
//!      ^                                                     ├─ +CONTINUE ───> Streaming
//!      │                                                     └─ +FULLRESYNC ─> Receiving ─┘
//!      └──────────────── any error, silence, the other side closes
//! ```
//! Each attempt resumes from this node's offset. A transaction cut off by a break stays queued.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use holdfast_cluster::Millis;
use holdfast_wire::resp::request::Parser;
use mio::{Interest, Token};

use super::ack::{self, Acks};
use super::apply::apply;
use super::handshake::{HandshakeStep, LinkError, answers, greetings};
use super::history::StreamId;
use super::receive::{Receive, memory_limit};
use super::refusal::{Backoff, back_off};
use super::{PrimaryAddress, feed};
use crate::config::Name;
use crate::engine::clients::watch;
use crate::engine::core::Core;
use crate::engine::dispatch::backpressure;
use crate::engine::keyspace::memory::{resident, retained};
use crate::engine::persistence;
use crate::messages::shared::Shared;
use crate::net::tls::server_name;
use crate::net::tokens::REPLICATION_TOKENS;
use crate::net::transport::{Socket, connect_from, write_some};

/// Delay between connection attempts.
const RETRY_MS: i64 = 1000;
/// How often the offset is acknowledged.
const ACK_MS: i64 = 1000;
/// Time per turn for applying input, so that this replica's readers are served too.
const TURN_BUDGET: Duration = Duration::from_millis(5);
pub(super) const READ_BYTES: usize = 16 << 10;
/// Input buffered during a pause. Beyond this, the primary has to buffer the rest.
const PAUSED_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) enum Stage {
    Resting {
        until_ms: i64,
    },
    Connecting,
    /// The remaining handshake requests. The first one has been sent.
    Greeting {
        left: VecDeque<HandshakeStep>,
    },
    Asking,
    Receiving {
        id: StreamId,
        offset: u64,
        receive: Box<Receive>,
    },
    Streaming,
}

/// The primary that is followed, and the link to it.
#[derive(Debug)]
pub(crate) struct PrimaryLink {
    /// The primary's address.
    pub address: PrimaryAddress,
    /// When data was last received from the primary.
    pub last_contact_ms: Option<i64>,
    /// When the link went down. `None` while it is up.
    pub down_since_ms: Option<i64>,
    pub(super) stage: Stage,
    pub(super) socket: Option<Socket>,
    pub(super) input: Vec<u8>,
    pub(super) at: usize,
    pub(super) parser: Parser,
    output: Vec<u8>,
    pub(super) stage_since_ms: i64,
    /// The socket may have unread bytes.
    pub(super) more: bool,
    pub(super) acks: Acks,
    pub(super) backoff: Backoff,
    /// CLIENT PAUSE is active, or memory is short, so input is buffered but not applied.
    pub(super) paused: bool,
    /// This node is about to be promoted.
    pub(super) ends: bool,
}

impl PrimaryLink {
    /// Creates a link that is not connected yet.
    pub(crate) fn new(address: PrimaryAddress, now_ms: i64) -> Self {
        PrimaryLink {
            address,
            last_contact_ms: None,
            down_since_ms: Some(now_ms),
            stage: Stage::Resting { until_ms: 0 },
            socket: None,
            input: Vec::new(),
            at: 0,
            parser: Parser::new(),
            output: Vec::new(),
            stage_since_ms: now_ms,
            more: false,
            acks: Acks::default(),
            backoff: Backoff::default(),
            paused: false,
            ends: false,
        }
    }

    /// True if the link is in the streaming stage.
    pub(crate) fn is_streaming(&self) -> bool {
        matches!(self.stage, Stage::Streaming)
    }

    /// Returns the bytes received so far, if a full sync is in progress.
    pub(crate) fn receiving_bytes(&self) -> Option<u64> {
        match &self.stage {
            Stage::Receiving { receive, .. } => Some(receive.received_bytes()),
            _ => None,
        }
    }

    /// Returns the link state as ROLE reports it.
    pub(crate) fn stage_name(&self) -> &'static str {
        match self.stage {
            Stage::Resting { .. } => "connect",
            Stage::Connecting => "connecting",
            Stage::Greeting { .. } | Stage::Asking => "handshake",
            Stage::Receiving { .. } => "sync",
            Stage::Streaming => "connected",
        }
    }

    /// Returns the number of bytes received but not yet applied.
    pub(crate) fn lag_bytes(&self) -> u64 {
        if self.is_streaming() { (self.input.len() - self.at) as u64 } else { 0 }
    }

    /// True once the connection to the primary is established.
    pub(crate) fn is_connected(&self) -> bool {
        !matches!(self.stage, Stage::Resting { .. } | Stage::Connecting)
    }

    /// There is more to read or to apply.
    pub(crate) fn wants_turn(&self) -> bool {
        self.more
    }
}

/// The link's poll token.
const TOKEN: Token = Token(REPLICATION_TOKENS.start);

/// Records contact with the primary. While streaming, this also refreshes the age of the copy,
/// which the cluster protocol measures on a monotonic clock.
fn heard(core: &mut Core) {
    let now_ms = core.now_ms;
    let Some(following) = &mut core.replication.following else { return };
    following.last_contact_ms = Some(now_ms);
    if following.is_streaming() {
        core.replication.held.streamed(Millis(core.shared.clock.now_ms()));
    }
}

/// Closes the connection. The next attempt starts automatically.
pub(crate) fn drop_link(core: &mut Core) {
    let now_ms = core.now_ms;
    let Some(following) = &mut core.replication.following else { return };
    if let Some(mut socket) = following.socket.take() {
        socket.say_goodbye();
        if let Err(error) = core.registry.deregister(&mut socket) {
            tracing::debug!("failed to deregister the primary's socket: {error}");
        }
    }
    if following.is_streaming() {
        following.down_since_ms = Some(now_ms);
    }
    let before =
        std::mem::replace(&mut following.stage, Stage::Resting { until_ms: now_ms + RETRY_MS });
    following.stage_since_ms = now_ms;
    following.input.clear();
    following.at = 0;
    following.parser = Parser::new();
    following.output.clear();
    following.acks = Acks::default();
    following.more = false;
    if let Stage::Receiving { receive, .. } = before {
        // A partly received snapshot may be large, so free it lazily.
        core.store.bury(receive.into_data().0);
    }
}

pub(super) fn fail(core: &mut Core, why: &str) {
    tracing::warn!("MASTER <-> REPLICA sync: {why}");
    if let Some(bytes) = core.replication.following.as_ref().and_then(PrimaryLink::receiving_bytes)
    {
        // Starts like Redis' log line, which alerts and tests match on.
        tracing::warn!("Internal error in RDB reading at offset {bytes}: keeping the old data");
    }
    drop_link(core);
}

/// Connects when a retry is due, sends periodic ACKs and drops a link that has timed out.
pub(crate) fn cron(core: &mut Core) {
    let timeout_ms = core.config.int(Name::ReplTimeout) * 1000;
    let (now_ms, is_idle) = (core.now_ms, core.idle.is_idle());
    let Some(following) = &core.replication.following else { return };
    let heard_ms = following.last_contact_ms.unwrap_or(0).max(following.stage_since_ms);
    let (acked_ms, silence) = (following.acks.sent_ms, silence(&following.stage));
    match &following.stage {
        Stage::Resting { until_ms } if now_ms >= following.backoff.until_ms.max(*until_ms) => {
            connect(core);
        }
        Stage::Resting { .. } => {}
        _ if now_ms - heard_ms > timeout_ms => fail(core, silence),
        Stage::Streaming if now_ms - acked_ms >= ACK_MS || is_idle => ack::send_ack(core),
        // A newline keeps the primary from timing out while the snapshot loads.
        Stage::Receiving { .. } if now_ms - acked_ms >= ACK_MS => {
            send(core, b"\n".to_vec());
            if let Some(following) = &mut core.replication.following {
                following.acks.sent_ms = now_ms;
            }
        }
        _ => {}
    }
}

/// Returns the log message for a timeout, in the Redis wording that people search for.
fn silence(stage: &Stage) -> &'static str {
    match stage {
        Stage::Receiving { .. } => "Timeout receiving bulk data from MASTER",
        Stage::Streaming => "MASTER timeout: no data nor PING received",
        _ => "Timeout connecting to the MASTER",
    }
}

fn connect(core: &mut Core) {
    let Some(following) = &mut core.replication.following else { return };
    following.stage_since_ms = core.now_ms;
    following.stage = Stage::Resting { until_ms: core.now_ms + RETRY_MS };
    let is_in_vain = following.address.host.is_empty() || core.shutdown.has_closed();
    // A primary that restarted without its data would wipe this node's copy.
    if is_in_vain || core.routing.primary_lame {
        return;
    }
    let Poll::Ready(ip) = core.lookups.poll(&following.address.host, core.now_ms) else {
        following.stage = Stage::Resting { until_ms: core.now_ms };
        return;
    };
    let socket =
        ip.map_err(io::Error::other).and_then(|ip| open(&core.shared, &following.address, ip));
    let mut socket = match socket {
        Ok(socket) => socket,
        Err(error) => {
            let PrimaryAddress { host, port, .. } = &following.address;
            return tracing::warn!("failed to connect to MASTER {host}:{port}: {error}");
        }
    };
    let interest = Interest::READABLE | Interest::WRITABLE;
    if let Err(error) = core.registry.register(&mut socket, TOKEN, interest) {
        return tracing::warn!("failed to register the primary's socket: {error}");
    }
    following.socket = Some(socket);
    following.stage = Stage::Connecting;
}

/// Starts connecting, with TLS if `tls-replication` is enabled.
fn open(shared: &Shared, address: &PrimaryAddress, ip: IpAddr) -> io::Result<Socket> {
    let at = SocketAddr::new(ip, address.port);
    let config = shared.config.load();
    let source = config.text(Name::BindSourceAddr).parse().ok();
    let socket = connect_from(at, source)?;
    if !config.yes(Name::TlsReplication) {
        return Ok(Socket::Plain(socket));
    }
    let contexts = shared.tls.contexts().ok_or(io::ErrorKind::NotConnected)?;
    // REPLICAOF gives only a host. The cluster gives an address and its hostname.
    let named = if address.hostname.is_empty() { &address.host } else { &address.hostname };
    Socket::opened(socket, Arc::clone(&contexts.client), server_name(named, at.ip()))
}

/// The socket is ready.
pub(crate) fn on_ready(core: &mut Core, token: Token, readable: bool, writable: bool) {
    let Some(following) = &core.replication.following else { return };
    if token != TOKEN || following.socket.is_none() {
        return;
    }
    if matches!(following.stage, Stage::Connecting) {
        return finish_connect(core, writable);
    }
    if writable {
        flush(core);
    }
    if readable && let Some(following) = &mut core.replication.following {
        following.more = true;
    }
}

fn finish_connect(core: &mut Core, writable: bool) {
    let Some(following) = &mut core.replication.following else { return };
    let Some(socket) = &following.socket else { return };
    let error = socket.take_error().ok().flatten();
    if let Some(error) = error {
        return fail(core, &format!("failed to connect: {error}"));
    }
    match socket.peer_addr() {
        Ok(_) => {}
        Err(_) if !writable => return,
        Err(error) => return fail(core, &format!("failed to connect: {error}")),
    }
    if let Some(client) = core.clients.get_mut(core.primary_client) {
        let shown = |address: io::Result<std::net::SocketAddr>| {
            address.map_or_default(|address| address.to_string())
        };
        client.address = shown(socket.peer_addr());
        client.local_address = shown(socket.local_addr());
        client.created_ms = core.now_ms;
    }
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!("failed to set a socket option: {error}");
    }
    following.last_contact_ms = Some(core.now_ms);
    let greetings = greetings(core);
    let Some(following) = &mut core.replication.following else { return };
    let first = greetings.front().map(|greeting| greeting.request.clone());
    following.stage = Stage::Greeting { left: greetings };
    following.stage_since_ms = core.now_ms;
    send(core, first.unwrap_or_default());
}

pub(super) fn send(core: &mut Core, bytes: Vec<u8>) {
    if let Some(following) = &mut core.replication.following {
        following.output.extend_from_slice(&bytes);
    }
    flush(core);
}

fn flush(core: &mut Core) {
    let Some(following) = &mut core.replication.following else { return };
    let Some(socket) = &mut following.socket else { return };
    let Err(error) = write_some(socket, &mut following.output) else { return };
    if following.is_streaming() {
        // The primary is gone. Read what it sent first; the read then detects the close.
        following.output.clear();
        following.more = true;
        return;
    }
    fail(core, &format!("failed to write: {error}"));
}

/// True while reading must pause because this node has no room for more of the stream.
pub(crate) fn is_held_back(core: &Core) -> bool {
    let Some(following) = core.replication.following.as_ref().filter(|f| f.is_streaming()) else {
        return memory_limit::is_freeing(core);
    };
    let paused = core.pauses.is_asked_for(core.now_ms);
    let is_full = following.input.len() > core.memory.allowance(PAUSED_BYTES_MAX);
    (paused && is_full) || backpressure::must_stream_wait(core) || retained::delays_copy(core)
}

/// Reads new input and what the last turn left. Must run with the other sockets' I/O: consumers
/// that have already read the turn's log would miss anything applied at the end of the turn.
pub(crate) fn read_some(core: &mut Core) {
    if retained::delays_copy(core) && !backpressure::must_stream_wait(core) {
        resume(core);
    }
    if is_held_back(core) {
        // This node is not reading, so the silence must not count as a timeout.
        heard(core);
        return;
    }
    if core.replication.following.as_ref().is_some_and(|following| following.more) {
        // The resident set is sampled between turns.
        read(core, TURN_BUDGET, resident::step(core).unwrap_or(usize::MAX));
        core.end_unit();
    }
    resume(core);
}

fn resume(core: &mut Core) {
    if !core.pauses.is_asked_for(core.now_ms)
        && core.replication.following.as_mut().is_some_and(|f| std::mem::take(&mut f.paused))
    {
        retained::forget_delay(core);
        // Apply what arrived during the pause, then read again: the stream may have ended.
        match take(core, b"") {
            Ok(()) => core.replication.following.iter_mut().for_each(|link| link.more = true),
            Err(why) => fail(core, &why.to_string()),
        }
        core.end_unit();
    }
}

/// Reads the available input, within the time and byte limits.
pub(super) fn read(core: &mut Core, budget: Duration, bytes_max: usize) {
    let mut scratch = vec![0; READ_BYTES];
    let (began, mut bytes_read) = (Instant::now(), 0);
    loop {
        let is_held = is_held_back(core);
        let Some(following) = &mut core.replication.following else { return };
        let Some(socket) = &mut following.socket else { return };
        following.more =
            began.elapsed() >= budget || bytes_read >= bytes_max || (is_held && !following.ends);
        if following.more {
            return;
        }
        match socket.read(&mut scratch) {
            // Keep the link until the pause ends, or the buffered input would be lost.
            Ok(0) if following.paused => return,
            Ok(0) => return fail(core, "the primary closed the connection"),
            Ok(count) => {
                bytes_read += count;
                heard(core);
                core.shared.stats.repl_input_bytes.add(count as u64);
                let bytes = scratch.get(..count).unwrap_or_default();
                if let Err(why) = take(core, bytes) {
                    return fail(core, &why.to_string());
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) if following.paused => return,
            Err(error) => return fail(core, &format!("failed to read: {error}")),
        }
    }
}

/// Processes bytes from the link according to the current stage.
pub(super) fn take(core: &mut Core, bytes: &[u8]) -> Result<(), LinkError> {
    let now_ms = core.now_ms;
    let Some(following) = &mut core.replication.following else { return Ok(()) };
    if let Stage::Receiving { receive, .. } = &mut following.stage {
        let taken = receive.take(bytes, now_ms);
        return match taken.map_err(|why| LinkError::Snapshot(back_off(core, &why)))? {
            None => Ok(()),
            Some(behind) => {
                exchange(core);
                take(core, &behind)
            }
        };
    }
    following.input.extend_from_slice(bytes);
    if !following.is_streaming() {
        return answers(core);
    }
    following.paused = !following.ends && core.pauses.is_asked_for(now_ms);
    if following.paused { Ok(()) } else { apply(core).map_err(LinkError::Stream) }
}

pub(super) fn begin_stream(core: &mut Core) {
    let now_ms = core.now_ms;
    if let Some(following) = &mut core.replication.following {
        following.stage = Stage::Streaming;
        following.stage_since_ms = now_ms;
        following.down_since_ms = None;
        following.backoff.reason = None;
        following.parser = Parser::new();
    }
    heard(core);
    ack::send_ack(core);
}

/// Replaces the old data with the completed snapshot.
fn exchange(core: &mut Core) {
    let Some(following) = &mut core.replication.following else { return };
    let stage = std::mem::replace(&mut following.stage, Stage::Streaming);
    let Stage::Receiving { id, offset, receive } = stage else { return };
    let (catalog, ledger) = (receive.catalog.clone(), receive.ledger.clone());
    let (store, functions, db, keys) = receive.into_data();
    core.end_unit();
    core.store.adopt(store);
    core.functions = functions;
    crate::engine::search::definitions::on_full_sync(core, catalog);
    crate::engine::standby::ledger::replace(core, ledger);
    core.touched_all(None);
    core.invalidate_all();
    core.restart_log(offset);
    core.replication.history.replaced(id);
    watch::discard(core, core.primary_client);
    if let Some(primary) = core.clients.get_mut(core.primary_client) {
        primary.db = db;
    }
    feed::close_all(core);
    persistence::on_new_data(core);
    tracing::info!("MASTER <-> REPLICA sync: Finished with success, {keys} keys");
    begin_stream(core);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core};

    /// A full sync can move the offset back, if the replica was ahead of a crashed primary. Replies
    /// held just before it must not wait until the log reaches the old offset again.
    #[test]
    fn replies_that_wait_for_the_disk_do_not_wait_for_a_log_that_is_gone() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        core.log.restart_at(5000);
        core.log.hold_replies(true);
        core.log.pass(100);
        core.push(id, b"+PONG\r\n");
        crate::engine::persistence::held_output::end_turn(&mut core);
        crate::engine::persistence::held_output::on_flushed(&mut core, id);
        core.to_flush.clear();
        core.clients.get_mut(id).unwrap().flush_queued = false;
        core.restart_log(4000);
        let client = core.clients.get(id).unwrap();
        assert!(client.output.can_write(core.released_turn()) && core.to_flush.contains(&id));
    }

    /// Setting the wall clock back by an hour must not make the copy look an hour old to the
    /// cluster protocol. No replica would replace a failed primary.
    #[test]
    fn the_age_of_a_copy_does_not_depend_on_the_time_of_day() {
        let mut core = core();
        let address = PrimaryAddress { host: String::new(), port: 0, hostname: String::new() };
        let mut following = PrimaryLink::new(address, core.now_ms);
        following.stage = Stage::Streaming;
        core.replication.following = Some(following);
        heard(&mut core);
        let from = core.replication.held.copy().and_then(|copy| copy.heard).unwrap();
        let age_ms = Millis(core.shared.clock.now_ms()).since(from);
        assert!(age_ms < 15_000, "{age_ms} ms");
    }
}
