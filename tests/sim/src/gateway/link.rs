//! A connection between the gateway and a node: the network, and the frames on the node's side.

use std::collections::{BTreeMap, VecDeque};

use holdfast_gateway::{Gateway, LinkError};
use holdfast_wire::gateway::{End, Frame, HEARTBEAT_MS, MAGIC, PAYLOAD_BYTES_MAX, Session};

use super::cluster::{Health, peers};
use super::stream::{Outbox, Stream};
use super::{Context, Verdict};

/// What the sockets of one direction hold.
pub(super) const PIPE_BYTES: usize = 512 * 1024;

/// How long an exiting node waits for credit.
const EXIT_MS: u64 = 1000;

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    /// Each with the time of its arrival.
    chunks: VecDeque<(u64, Vec<u8>)>,
    bytes: usize,
}

impl Pipe {
    /// Divides the bytes at arbitrary positions.
    fn send(&mut self, cx: &mut Context, mut bytes: &[u8]) {
        self.bytes += bytes.len();
        while !bytes.is_empty() {
            let len = if cx.rng.percent(70) { bytes.len() } else { cx.rng.index(bytes.len()) + 1 };
            let at_ms = cx.now_ms + cx.rng.between(0, cx.latency_ms_max);
            self.chunks.push_back((at_ms, bytes[..len].to_vec()));
            bytes = &bytes[len..];
        }
    }

    fn receive(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        let (_, chunk) = self.chunks.pop_front_if(|(at_ms, _)| *at_ms <= now_ms)?;
        self.bytes -= chunk.len();
        Some(chunk)
    }

    /// Loses any part of the end.
    fn truncate(&mut self, cx: &mut Context) {
        self.chunks.truncate(cx.rng.index(self.chunks.len() + 1));
        self.bytes = self.chunks.iter().map(|(_, chunk)| chunk.len()).sum();
    }
}

#[derive(Default)]
pub(super) struct Link {
    node: usize,
    /// Its index, until the gateway has removed it.
    index: Option<usize>,
    to_node: Pipe,
    to_gateway: Pipe,
    /// Nothing more enters the pipes.
    is_broken: bool,
    /// When the node closes its side, once it has read all.
    node_closes_ms: Option<u64>,
    is_closed_by_node: bool,
    /// Once it has read all, the gateway sees the end, and whether that has lost nothing.
    end: Option<bool>,
    written: u64,
    /// When the gateway last got bytes.
    pub(super) heard_ms: u64,
    /// In both directions.
    pub(super) heartbeats: usize,

    inbox: Vec<u8>,
    handled: u64,
    is_greeted: bool,
    is_refused: bool,
    view_version: Option<(u64, usize, [bool; 2])>,
    /// When its exit began, or last got credit.
    leaving_ms: Option<u64>,
    dismissals: usize,
    sent_ms: u64,
    is_node_idle: bool,
    is_gateway_idle: bool,
    owes_heartbeat: bool,
    streams: BTreeMap<u64, Stream>,
    /// The clients that have ended, each with the offset by which the node must know it.
    client_ends: Vec<(usize, u64)>,
}

/// Connects to each node that listens and has no link.
pub(super) fn dial(links: &mut Vec<Link>, gateway: &mut Gateway, cx: &Context) {
    for (node, server) in cx.cluster.nodes.iter().enumerate() {
        let is_linked = links.iter().any(|link| link.node == node && link.index.is_some());
        if !is_linked && matches!(server.health, Health::Up | Health::Frozen) {
            let index = Some(gateway.add_link(String::new()));
            links.push(Link { node, index, ..Link::default() });
        }
    }
}

pub(super) fn step_all(links: &mut Vec<Link>, gateway: &mut Gateway, cx: &mut Context) -> Verdict {
    for position in 0..links.len() {
        let (earlier, rest) = links.split_at_mut(position);
        rest[0].write(gateway, cx);
        rest[0].run_node(earlier, cx)?;
        rest[0].read(gateway, cx)?;
    }
    for expired in gateway.tick() {
        let link = links.iter_mut().find(|link| link.index == Some(expired));
        link.into_iter().for_each(|link| link.remove(gateway, cx, false));
    }
    links.retain(|link| link.index.is_some() || !link.is_closed_by_node);
    Ok(())
}

impl Link {
    pub(super) fn is_healthy_to(&self, node: usize) -> bool {
        let is_open = self.index.is_some() && !self.is_broken && !self.is_refused;
        self.node == node && self.is_greeted && is_open
    }

    /// Loses data in both directions. The two sides notice it at different times.
    pub(super) fn reset(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_broken, true) {
            cx.fault("reset of a link", self.node);
            self.to_node.truncate(cx);
            self.to_gateway.truncate(cx);
            self.end = cx.rng.percent(80).then_some(false);
            self.node_closes_ms = Some(cx.now_ms + cx.rng.between(0, 700));
        }
    }

    /// What the gateway has queued by now must stop the client's blocked command.
    pub(super) fn on_client_end(&mut self, gateway: &mut Gateway, client: usize) {
        let queued = self.index.map(|index| gateway.link_output(index).len() as u64);
        self.client_ends.push((client, queued.map_or(u64::MAX, |queued| self.written + queued)));
    }

    fn write(&mut self, gateway: &mut Gateway, cx: &mut Context) {
        let Some(index) = self.index else { return };
        let output = gateway.link_output(index);
        let count = output.len().min(PIPE_BYTES - self.to_node.bytes);
        let count = if cx.rng.percent(80) { count } else { cx.rng.index(count) };
        if !self.is_broken {
            self.to_node.send(cx, &output[..count]);
        }
        self.written += count as u64;
        gateway.on_link_written(index, count);
    }

    fn read(&mut self, gateway: &mut Gateway, cx: &mut Context) -> Verdict {
        let Some(index) = self.index else { return Ok(()) };
        while let Some(chunk) = self.to_gateway.receive(cx.now_ms) {
            self.heard_ms = cx.now_ms;
            match gateway.on_link_bytes(index, &chunk) {
                Ok(()) => {}
                Err(LinkError::Refused(_)) => self.end = Some(false),
                Err(error) => return Err(format!("the link of node {}: {error}", self.node)),
            }
        }
        if let Some(is_complete) = self.end.filter(|_| self.to_gateway.bytes == 0) {
            self.remove(gateway, cx, is_complete);
        }
        Ok(())
    }

    fn remove(&mut self, gateway: &mut Gateway, cx: &mut Context, is_complete: bool) {
        cx.trace(format_args!("the gateway removes the link of node {}", self.node));
        cx.ledger.may_lose_pops |= !is_complete && !self.is_refused && !cx.cluster.is_durable;
        self.index.take().into_iter().for_each(|index| gateway.remove_link(index, is_complete));
        self.is_broken = true;
        self.node_closes_ms.get_or_insert(cx.now_ms);
    }

    /// The process or its whole host is gone.
    fn crash(&mut self, cx: &mut Context) {
        if !self.is_broken && cx.rng.percent(70) {
            self.end = Some(true);
        } else if !self.is_broken {
            self.to_gateway.truncate(cx);
        }
        (self.is_broken, self.is_closed_by_node) = (true, true);
    }

    fn run_node(&mut self, earlier: &mut [Link], cx: &mut Context) -> Verdict {
        let health = cx.cluster.nodes[self.node].health;
        if health == Health::Crashed {
            self.crash(cx);
        }
        if self.is_closed_by_node || health == Health::Frozen {
            return Ok(());
        }
        while let Some(chunk) = self.to_node.receive(cx.now_ms) {
            self.inbox.extend(chunk);
        }
        let (mut inbox, mut used) = (std::mem::take(&mut self.inbox), 0);
        if !self.is_greeted && inbox.starts_with(&MAGIC) {
            (self.is_greeted, used, self.handled) = (true, MAGIC.len(), MAGIC.len() as u64);
            let former = earlier.iter_mut().filter(|link| link.node == self.node);
            former.for_each(|link| link.is_closed_by_node = true);
        }
        let mut frames = Vec::new();
        if self.is_greeted {
            self.announce(cx, &mut frames);
            while let Some((frame, len)) =
                Frame::decode(&inbox[used..], PAYLOAD_BYTES_MAX).map_err(|e| e.to_string())?
            {
                self.on_frame(cx, frame, &mut frames)?;
                (used, self.handled) = (used + len, self.handled + len as u64);
            }
            self.run_streams(cx, None, &mut frames)?;
            self.send(cx, frames);
        }
        inbox.drain(..used);
        self.inbox = inbox;
        let is_over = self.node_closes_ms.is_some_and(|at_ms| at_ms <= cx.now_ms);
        self.is_closed_by_node = is_over && self.to_node.bytes == 0;
        Ok(())
    }

    /// Sends the view, and then ends the streams that the node's state no longer allows.
    fn announce(&mut self, cx: &mut Context, frames: &mut Vec<u8>) {
        let version = cx.cluster.view_version(self.node, cx.now_ms);
        if self.view_version.replace(version) != Some(version) && !self.is_refused {
            Frame::View(cx.cluster.view(self.node, cx.now_ms)).encode(frames);
            Frame::Peers(peers()).encode(frames);
        }
        let node = &mut cx.cluster.nodes[self.node];
        let seen = std::mem::replace(&mut self.dismissals, node.dismissals.len());
        for end in &node.dismissals[seen..] {
            let streams = self.streams.values_mut().filter(|stream| !stream.is_listener);
            streams.for_each(|stream| stream.end(*end));
        }
        if node.health == Health::Exiting {
            node.delay_exit(cx.now_ms);
            if self.leaving_ms.is_none() {
                Frame::Leaving.encode(frames);
            }
            let is_late = cx.now_ms > *self.leaving_ms.get_or_insert(cx.now_ms) + EXIT_MS;
            let end = if is_late { End::Lost } else { End::Retry };
            self.streams.values_mut().for_each(|stream| stream.end(end));
            if self.streams.is_empty() && !std::mem::replace(&mut self.is_refused, true) {
                Frame::Refused("The node exits".into()).encode(frames);
            }
        }
    }

    fn on_frame(&mut self, cx: &mut Context, frame: Frame<'_>, frames: &mut Vec<u8>) -> Verdict {
        cx.coverage.frames += 1;
        let id = match frame {
            _ if self.is_refused => return Ok(()),
            Frame::Heartbeat | Frame::Idle => {
                self.is_gateway_idle = frame == Frame::Idle;
                self.owes_heartbeat = self.is_gateway_idle;
                self.heartbeats += 1;
                return Ok(());
            }
            Frame::Open(id, _) if self.leaving_ms.is_some() => {
                Frame::Ended(id, End::Retry, String::new()).encode(frames);
                return Ok(());
            }
            Frame::Open(id, opening) => {
                if opening.client_id % 3 == 0 {
                    Frame::Restricted(id).encode(frames);
                }
                if opening.is_first {
                    Frame::Session(id, session(0)).encode(frames);
                }
                self.streams.insert(id, Stream::new(cx, id, self.node, &opening));
                return Ok(());
            }
            Frame::Close(id) => {
                self.streams.remove(&id);
                return Ok(());
            }
            Frame::Credit(id, _) => {
                self.leaving_ms = self.leaving_ms.and(Some(cx.now_ms));
                id
            }
            Frame::Bytes(id, _) | Frame::Session(id, _) | Frame::Fence(id, _) => id,
            Frame::Timeout(id, _) | Frame::Stop(id) => id,
            _ => return Ok(()),
        };
        self.streams.get_mut(&id).into_iter().for_each(|stream| stream.on_frame(cx, &frame));
        if matches!(frame, Frame::Bytes(..)) {
            self.run_streams(cx, Some(id), frames)
        } else {
            Ok(())
        }
    }

    fn run_streams(&mut self, cx: &mut Context, id: Option<u64>, frames: &mut Vec<u8>) -> Verdict {
        let is_unaware = |client| {
            self.client_ends.iter().any(|(other, at)| *other == client && *at > self.handled)
        };
        let mut outbox = Outbox { frames, unsent: self.to_gateway.bytes, is_unaware: &is_unaware };
        for (_, stream) in self.streams.range_mut(id.unwrap_or(0)..=id.unwrap_or(u64::MAX)) {
            stream.run(cx, &mut outbox)?;
        }
        self.streams.retain(|_, stream| !stream.is_over);
        Ok(())
    }

    fn send(&mut self, cx: &mut Context, mut frames: Vec<u8>) {
        let is_idle = cx.idle_nodes[self.node];
        let is_quiet = is_idle && self.is_gateway_idle;
        let is_due = !is_quiet && cx.now_ms >= self.sent_ms + HEARTBEAT_MS / 2;
        if (is_due || self.owes_heartbeat || self.is_node_idle != is_idle) && !self.is_refused {
            (self.is_node_idle, self.owes_heartbeat) = (is_idle, false);
            self.heartbeats += 1;
            if is_idle { Frame::Idle } else { Frame::Heartbeat }.encode(&mut frames);
        }
        if frames.is_empty() || self.is_broken {
            return;
        }
        let may_fail = !cx.is_planned && !cx.is_settling && cx.rng.percent(10);
        if let Some(len) = may_fail.then(|| end_of_last_woken(&frames)).flatten() {
            cx.fault("end of a link between a pop and its reply", self.node);
            frames.truncate(len);
            (self.is_broken, self.end, self.to_node) = (true, Some(true), Pipe::default());
            self.node_closes_ms = Some(cx.now_ms);
        }
        self.sent_ms = cx.now_ms;
        cx.backlog_bytes += self.leaving_ms.map_or(0, |_| frames.len());
        self.to_gateway.send(cx, &frames);
    }
}

fn end_of_last_woken(frames: &[u8]) -> Option<usize> {
    let (mut used, mut end) = (0, None);
    while let Ok(Some((frame, len))) = Frame::decode(&frames[used..], PAYLOAD_BYTES_MAX) {
        used += len;
        end = if matches!(frame, Frame::Woken(_)) { Some(used) } else { end };
    }
    end
}

/// The session of a client that uses this database.
pub(super) fn session(db: u8) -> Session {
    Session { is_authenticated: true, state: vec![db], ..Session::default() }
}
