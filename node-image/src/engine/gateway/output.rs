//! Moves the output of streams into their links, and writes the links.
//!
//! A flush moves one chunk. A stream that has more goes to the back of its link's queue, so a large
//! reply delays a small one by at most a chunk for each stream. Output without credit stays with
//! its client, where the usual limits apply.

use std::io::{self, Write};

use holdfast_wire::gateway::{CHUNK_BYTES_MAX, Frame};

use super::{blocking, ending, link, session};
use crate::engine::clients::output_limit::check_output_size;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, write_lease};
use crate::engine::persistence::held_output;

/// The writes to one link in one turn. Its gateway may have taken back credit meanwhile.
const WRITES_MAX: usize = 4;

/// Writes into one [`Frame::Bytes`], until `left` is spent.
struct Chunk<'a> {
    outbox: &'a mut Vec<u8>,
    start: usize,
    stream: u64,
    left: usize,
}

impl Write for Chunk<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let bytes = bytes.get(..self.left).unwrap_or(bytes);
        if !Frame::extend(self.outbox, self.start, self.stream, bytes) {
            Frame::Bytes(self.stream, bytes).encode(self.outbox);
        }
        self.left -= bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Flushes a client without a socket. The caller has checked the write lease.
pub(crate) fn flush(core: &mut Core, id: ClientId) {
    // During its script, a client's reply is taken out, and an empty queue proves nothing.
    let is_idle = |client: &Client| !client.close_now && client.running_bytes == 0;
    if !core.clients.get(id).is_some_and(is_idle) {
        return;
    }
    session::report_change(core, id);
    move_chunk(core, id);
    let Some(client) = core.clients.get(id) else { return };
    if client.output.is_empty() {
        let is_over = client.close_after_reply;
        blocking::announce(core, id);
        if is_over {
            return ending::on_drained(core, id);
        }
    }
    held_output::on_flushed(core, id);
    check_output_size(core, id);
    dispatch::let_go_on(core, id);
    core.count_client(id);
}

fn move_chunk(core: &mut Core, id: ClientId) {
    let (released, is_writing_turn) = (core.released_turn(), write_lease::is_writing_turn(core));
    let Some(client) = core.clients.get_mut(id) else { return };
    let Some(stream) = &mut client.stream else { return client.output.clear() };
    let Some(link) = core.gateways.link(stream.link) else {
        // Promised replies keep their positions, or the client would wait for them forever.
        return drop(client.output.write_to(&mut io::sink(), u64::MAX));
    };
    let left = if link.has_room() { stream.credit_bytes.min(CHUNK_BYTES_MAX) } else { 0 };
    let start = link.outbox.len();
    let mut chunk = Chunk { outbox: &mut link.outbox, start, stream: stream.id, left };
    let written = client.output.write_to(&mut chunk, released).unwrap_or_default();
    stream.credit_bytes -= written;
    if stream.credit_bytes > 0 && client.output.can_write(released) && !stream.is_queued {
        stream.is_queued = true;
        link.queue.push_back(id);
    }
    if !core.memory.keeps_reply_buffers {
        client.output.give_back();
    }
    client.written_bytes += written as u64;
    client.speaks_of_writes |= is_writing_turn && !stream.is_listener;
    client.speaks_of_writes &= !client.output.is_empty();
    core.shared.stats.net_output_bytes.add(written as u64);
}

/// Writes every link. Call it after the turn's flushes, so that they share one system call.
pub(crate) fn send(core: &mut Core) {
    for index in 0..core.gateways.link_count() {
        let now_ms = core.shared.clock.now_ms();
        link::check(core, index, now_ms);
        let mut writes = 0;
        while let Some(link) = core.gateways.link(Some(index)) {
            if link.has_room()
                && let Some(id) = link.queue.pop_front()
            {
                flush_queued(core, id);
                continue;
            }
            core.shared.stats.writes.add(u64::from(!link.outbox.is_empty()));
            if !link.write(now_ms) || link.queue.is_empty() {
                break;
            }
            writes += 1;
            if writes == WRITES_MAX {
                // The next turn begins at once.
                link.is_unread = true;
                break;
            }
        }
        link::close_if_failed(core, index);
    }
}

fn flush_queued(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get_mut(id) else { return };
    client.stream.iter_mut().for_each(|stream| stream.is_queued = false);
    // A client that awaits a flush anyway may have replies that must not leave yet.
    if !std::mem::replace(&mut client.flush_queued, true) && write_lease::lets_out(core, id) {
        core.clients.get_mut(id).into_iter().for_each(|client| client.flush_queued = false);
        flush(core, id);
    }
}
