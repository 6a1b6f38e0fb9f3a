//! Disconnects clients at the limits of their memory, with the reason where the protocol allows.

use std::io::Write;

use holdfast_wire::resp::request::Parser;

use super::{KEPT_INPUT_BYTES, SMALL_BYTES};
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::dispatch;
use crate::engine::gateway::ending;
use crate::engine::keyspace::memory::resident;
use crate::net::transport::Socket;

const REPLY_TOO_LARGE: &str = "UNKNOWN Commands without a reply may have run. The node closed this \
    connection, because a reply would exceed its free memory. Ask for less at once, or raise the \
    memory limit.";

impl Core {
    /// Disconnects the largest clients until the rest fit within `maxmemory-clients`.
    pub(crate) fn evict_clients(&mut self) {
        if let Some(max) = self.memory.client_bytes_max.filter(|max| self.clients.claims > *max) {
            self.evict_clients_to(max);
        }
    }

    /// Disconnects the largest clients until the rest claim at most `max` bytes. Buffers
    /// that are only kept for reuse go first.
    pub(crate) fn evict_clients_to(&mut self, max: usize) {
        for client in self.clients.iter_mut().filter(|it| it.claims > 0 && it.input.is_empty()) {
            if client.input.capacity() > KEPT_INPUT_BYTES {
                client.input = Vec::new();
            }
            client.parser.give_back();
            if client.output.is_empty()
                && client.output.open_capacity() > SMALL_BYTES
                && !self.memory.keeps_reply_buffers
            {
                client.output.shrink_to_fit();
            }
        }
        self.count_clients();
        let mut sum = self.clients.claims;
        let evictable = |c: &&Client| c.claims > 0 && !c.no_evict && !c.is_peer;
        let mut largest: Vec<(usize, ClientId)> =
            self.clients.iter().filter(evictable).map(|c| (c.claims, c.id)).collect();
        largest.sort_unstable_by(|left, right| right.cmp(left));
        for (bytes, id) in largest {
            if sum <= max {
                return;
            }
            sum -= bytes;
            // A publisher's request is freed, and its client checked, when it has run.
            if self.executing.id != Some(id) {
                self.evict_client(id, bytes);
            }
        }
    }

    /// Disconnects a client if the rest of its request would exceed the memory limit.
    #[cold]
    pub(crate) fn check_large_input(&mut self, id: ClientId) {
        let Some(client) = self.clients.get(id) else { return };
        let received = client.input.len() - client.input_start;
        let missing = client.parser.wanted().unwrap_or(0).saturating_sub(received);
        if client.kind == ClientKind::Normal && !resident::can_grow(self, missing) {
            self.evict_client(id, received + missing);
        }
    }

    /// Disconnects a client that claims so many bytes.
    pub(crate) fn evict_client(&mut self, id: ClientId, bytes: usize) {
        let shown_id = self.clients.get(id).map_or(0, Client::shown_id);
        tracing::warn!("Evicting client {shown_id}: it uses {bytes} bytes.");
        self.shared.stats.evicted_clients.add(1);
        self.explain_eviction(id, bytes);
        self.cut(id);
    }

    /// Short replies of a client that is evicted for something else are just dropped, as in Redis.
    fn explain_eviction(&mut self, id: ClientId, bytes: usize) {
        let Some(client) = self.clients.get_mut(id) else { return };
        let has_run =
            !client.output.is_empty() && !client.is_listener() || client.running_bytes > 0;
        let error = format!(
            "{} The node closed this connection, because its buffers of {bytes} bytes did not \
             fit. Send smaller requests, read replies sooner, or raise maxmemory-clients and the \
             memory limit.",
            if has_run { "UNKNOWN Commands without a reply may have run." } else { "OOM" }
        );
        let is_for_state = has_run && client.output.len() < bytes / 4;
        if !is_for_state || client.socket.is_none() {
            self.explain(id, error);
        }
    }

    /// Sends an error in place of the pending output, unless a part of that has been sent.
    fn explain(&mut self, id: ClientId, error: String) {
        let Some(client) = self.clients.get_mut(id) else { return };
        let Some(socket) = client.socket.as_mut() else { return ending::dismiss(self, id, error) };
        if !client.output.is_torn() && !socket.is_opening() {
            let line = format!("-{error}\r\n");
            let write = |socket: &mut Socket| socket.write(line.as_bytes());
            // The connection closes either way.
            let _ = match socket.channel() {
                Some(channel) => channel.bypass(write),
                None => write(socket),
            };
        }
    }

    /// Disconnects a client whose output is too large, without sending it.
    pub(crate) fn cut_for_output(&mut self, id: ClientId, bytes: usize) {
        let Some(client) = self.clients.get(id) else { return };
        tracing::warn!(
            "Client addr={} scheduled to be closed ASAP for overcoming of output buffer limits: \
             {bytes} bytes would be pending. See `client-output-buffer-limit`; a single reply \
             must also fit into the available memory.",
            client.address
        );
        self.shared.stats.output_buffer_disconnections.add(1);
        if client.kind == ClientKind::Normal
            && dispatch::is_admitted(self, client)
            && self.config.output_limit(client.output_class()) == (0, 0, 0)
        {
            self.explain(id, REPLY_TOO_LARGE.to_owned());
        }
        self.cut(id);
    }

    /// Closes a connection for its memory use, and frees that memory now. Otherwise it would count
    /// against `maxmemory` until the end of the turn, and cause keys to be evicted.
    pub(crate) fn cut(&mut self, id: ClientId) {
        self.close(id);
        if let Some(client) = self.clients.get_mut(id) {
            client.output.clear();
            client.multi = None;
            client.put_back(Vec::new(), 0, Parser::default());
        }
        self.count_client(id);
    }
}
