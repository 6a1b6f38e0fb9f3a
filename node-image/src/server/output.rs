//! Writing a client's released output to its socket.

use std::io;

use super::send_budget::{self, BudgetedWriter};
use crate::engine::clients::output_limit::check_output_size;
use crate::engine::clients::{Client, ClientId, ClientKind, turns};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, write_lease};
use crate::engine::gateway;
use crate::engine::persistence::held_output;
use crate::net::io_threads::BUFFER_BYTES;
use crate::net::transport::Socket;

/// Runs `write`. Urgent bytes go to the kernel now, even if an I/O thread serves the socket.
fn send(
    socket: &mut Socket,
    is_urgent: bool,
    write: impl FnOnce(&mut Socket) -> io::Result<usize>,
) -> io::Result<usize> {
    if let Some(channel) = socket.channel().filter(|_| is_urgent) {
        return channel.bypass(write);
    }
    let written = write(socket)?;
    match socket.channel() {
        Some(channel) if written > 0 => channel.submit(),
        Some(_) => {}
        None => socket.push()?,
    }
    Ok(written)
}

/// Whether a flush has anything to do.
pub(super) fn is_pending(client: &Client) -> bool {
    !client.output.is_empty()
        || client.close_after_reply
        || client.socket.as_ref().is_some_and(Socket::holds_back)
}

/// Writes the output that has been released.
pub(super) fn flush(core: &mut Core, id: ClientId) {
    // What is over the limit is not sent, even if the kernel would take it.
    check_output_size(core, id);
    let released = core.released_turn();
    let is_writing_turn = write_lease::is_writing_turn(core);
    let keeps_buffers = core.memory.keeps_reply_buffers;
    let is_urgent = core.exit_code.is_some() || core.scripts.running.is_some();
    let is_crowded = turns::is_half_full(core);
    let budget = send_budget::of(core, id);
    let Some(client) = core.clients.get_mut(id) else { return };
    client.flush_queued = false;
    if client.close_now {
        return;
    }
    let Some(socket) = client.socket.as_mut() else {
        return gateway::output::flush(core, id);
    };
    let is_urgent = is_urgent
        || client.kind != ClientKind::Normal
        || client.close_after_reply
        || client.output.len() > BUFFER_BYTES;
    let written = send(socket, is_urgent, |socket| match budget {
        Some(left) => client.output.write_to(&mut BudgetedWriter { socket, left }, released),
        None => client.output.write_to(socket, released),
    });
    let is_budget_spent = written.as_ref().is_ok_and(|written| budget == Some(*written));
    match written {
        Ok(written) => {
            if !keeps_buffers {
                client.output.give_back();
                if is_crowded && client.output.is_empty() {
                    client.output.shrink_to_fit();
                }
            }
            client.written_bytes += written as u64;
            if written > 0 && !client.output.is_empty() {
                // A client that is reading a long reply is not idle.
                client.active_ms = core.now_ms;
            }
            // The remaining output is sent in a later turn.
            client.speaks_of_writes |= is_writing_turn && client.kind == ClientKind::Normal;
            client.speaks_of_writes &= !client.output.is_empty();
            core.shared.stats.count_output(written, client.kind == ClientKind::Replica);
        }
        Err(error) => {
            tracing::debug!("failed to write to client {}: {error}", client.address);
            core.close(id);
            return;
        }
    }
    if client.close_after_reply && client.output.is_empty() && !socket.holds_back() {
        core.close(id);
        return;
    }
    if is_budget_spent {
        // The socket still has room, so no writable event will come.
        core.want_flush(id);
    }
    held_output::on_flushed(core, id);
    check_output_size(core, id);
    dispatch::let_go_on(core, id);
    core.count_client(id);
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::{Lease, Millis};

    use super::*;
    use crate::base::effect_log::EntryKind;
    use crate::engine::core::tests::{connect, core};

    /// With `appendfsync always` a reply waits for the disk, and is sent in a turn without writes.
    /// It still needs the lease, or it could acknowledge a write that the successor lacks.
    #[test]
    fn a_reply_that_waited_for_the_disk_needs_a_lease_in_its_later_turn_too() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        core.log.hold_replies(true);
        core.begin_turn(core.now_ms);
        core.log.append_raw(EntryKind::Effect, 0, None, b"*1\r\n$8\r\nFLUSHALL\r\n");
        core.push(id, b"+OK\r\n");
        held_output::end_turn(&mut core);
        flush(&mut core, id);
        assert_eq!(core.clients.get(id).unwrap().output.len(), 5, "the disk has not answered");

        core.begin_turn(core.now_ms);
        core.release_replies(core.log.end());
        core.shared.leave.show(Lease::Until(Millis(1)), Millis(0));
        assert!(!write_lease::lets_out(&mut core, id));
        core.shared.leave.show(Lease::Until(Millis(u64::MAX - 1)), Millis(2));
        assert!(write_lease::lets_out(&mut core, id));
        flush(&mut core, id);
        core.shared.leave.show(Lease::Until(Millis(1)), Millis(0));
        assert!(write_lease::lets_out(&mut core, id), "the next reply speaks of no write");
    }
}
