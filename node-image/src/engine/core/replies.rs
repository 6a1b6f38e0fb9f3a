//! Queues output for clients, and closes their connections.

use super::Core;
use crate::engine::clients::ClientId;

impl Core {
    /// Queues bytes for a client, after its pending output. A client that is executing a command
    /// gets them after that command's reply.
    pub fn push(&mut self, id: ClientId, bytes: &[u8]) {
        if self.executing == Some(id) {
            self.pushed_to_executing.extend_from_slice(bytes);
            return;
        }
        let after = self.reply_after();
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.output.push(bytes, after);
            self.on_pushed(id);
        }
    }

    /// Schedules the client's output to be written.
    pub fn want_flush(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && !client.flush_queued
        {
            client.flush_queued = true;
            self.to_flush.push(id);
        }
    }

    /// Closes a connection at the end of this turn, without sending its pending output.
    pub fn close(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.close_now = true;
            self.to_close.push(id);
        }
    }

    /// Closes a connection once its output has been sent.
    pub fn close_after_reply(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id) {
            client.close_after_reply = true;
            self.want_flush(id);
        }
    }
}
