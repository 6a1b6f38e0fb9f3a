//! Queues output for clients, and closes their connections.

use super::Core;
use crate::engine::clients::ClientId;
use crate::engine::keyspace::memory::account;

impl Core {
    /// Queues bytes for a client, after its pending output. A client that is executing a command
    /// gets them after that command's reply.
    pub(crate) fn push(&mut self, id: ClientId, bytes: &[u8]) {
        if self.executing.id == Some(id) {
            return self.push_to_executing(id, bytes);
        }
        let after = self.reply_after();
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.output.push(bytes, after);
            self.on_pushed(id);
        }
    }

    /// A client can get its own message once for each of its patterns.
    fn push_to_executing(&mut self, id: ClientId, bytes: &[u8]) {
        if self.clients.get(id).is_some_and(|client| client.close_now) {
            return;
        }
        let len = self.executing.pushed.len() + bytes.len();
        if len > self.executing.pushed.capacity() && !account::has_room_for(2 * len) {
            return self.cut_for_output(id, len);
        }
        self.executing.pushed.extend_from_slice(bytes);
    }

    /// Schedules the client's output to be written.
    pub(crate) fn want_flush(&mut self, id: ClientId) {
        let Some(client) = self.clients.get_mut(id) else { return };
        client.output.precedes_writes = false;
        if !client.flush_queued {
            client.flush_queued = true;
            self.to_flush.push(id);
        }
    }

    /// Closes a connection at the end of this turn, without sending its pending output.
    pub(crate) fn close(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.close_now = true;
            self.to_close.push(id);
        }
    }

    /// Closes a connection once its output has been sent.
    pub(crate) fn close_after_reply(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id) {
            client.close_after_reply = true;
            self.want_flush(id);
        }
    }
}
