//! Serves other clients while a script is running too long.
//!
//! A script occupies the command thread. After `busy-reply-threshold` milliseconds its session
//! calls this module periodically. New connections are accepted and requests are answered, mostly
//! with BUSY, so that a client can kill the script. The poller is not used: its events wait for the
//! next turn, and reading an empty socket is cheap.
//!
//! The script's state (its effects, slot and client) is set aside meanwhile. Time is frozen for the
//! script. A key that expires is hidden from others, but is not removed until the script ends, nor
//! logged ahead of the script's effects. Replicas, files and the mailbox wait for the end of the
//! turn. So do the replies from this turn's first write on, because no replica has it yet. If
//! replies wait for the disk or a commit, all those of the turn do.

use holdfast_store::ExpiryRule;

use super::{accept, gateway_links, output, socket};
use crate::base::clock;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::write_lease;
use crate::engine::gateway;
use crate::engine::persistence::held_output;

/// Bytes that one read asks for.
const READ_BYTES: usize = 16 * 1024;

/// Serves the other clients once. `running` is the client whose script is running.
pub(crate) fn serve_others(core: &mut Core, running: ClientId) {
    core.beside_command(|core| {
        core.now_ms = clock::unix_ms() as i64;
        let rule = core.store.expiry_rule();
        core.store.set_expiry_rule(ExpiryRule::Hide);
        let answered = core.take_answered(|core| {
            held_output::set_busy(core, true);
            read_others(core, running);
        });
        for id in answered {
            if write_lease::lets_out(core, id) {
                output::flush(core, id);
            }
        }
        gateway::output::send(core);
        held_output::set_busy(core, false);
        core.store.set_expiry_rule(rule);
    });
}

fn read_others(core: &mut Core, running: ClientId) {
    accept::accept_some(core);
    gateway::link::adopt_new(core);
    gateway_links::read_all(core);
    let mut scratch = vec![0; READ_BYTES];
    let ids: Vec<ClientId> = core
        .clients
        .iter()
        .filter(|client| client.id != running && !client.is_stream() && !client.is_waiting())
        .filter(|client| !client.close_now && !client.close_after_reply)
        .map(|client| client.id)
        .collect();
    for id in ids {
        socket::read_beside_script(core, id, &mut scratch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::effect_log::EntryKind;
    use crate::engine::core::tests::{connect, core, say};

    /// A write can share a turn with a script that runs for a minute. Its client must not get OK
    /// before the script ends, because no replica has the write until then.
    #[test]
    fn who_wrote_in_the_turn_of_a_long_script_hears_so_when_replicas_have_it() {
        let mut core = core();
        let (running, _first) = connect(&mut core);
        let (writer, _second) = connect(&mut core);
        core.begin_turn(core.now_ms);
        core.log.append_raw(EntryKind::Effect, 0, None, b"*1\r\n$8\r\nFLUSHALL\r\n");
        core.push(writer, b"+OK\r\n");
        for _ in 0..2 {
            serve_others(&mut core, running);
            assert_eq!(core.clients.get(writer).unwrap().output.len(), 5);
            assert!(core.has_queued_clients());
        }
        assert_eq!(core.take_unflushed(), [writer]);
    }

    /// That client may be the one that would kill the script.
    #[test]
    fn a_reply_from_before_the_first_write_does_not_wait_for_a_long_script() {
        let mut core = core();
        let connections = [(); 5].map(|()| connect(&mut core));
        let [running, early, notified, writer, late] = connections.each_ref().map(|it| it.0);
        core.begin_turn(core.now_ms);
        for id in [early, notified, writer] {
            say(&mut core, id, &["PING"]);
        }
        // A keyspace event precedes its write in the log.
        core.push(notified, b"+event\r\n");
        say(&mut core, writer, &["FLUSHDB"]);
        say(&mut core, late, &["DBSIZE"]);
        serve_others(&mut core, running);
        assert!(core.clients.get(early).unwrap().output.is_empty(), "PONG has not been sent");
        assert_eq!(core.take_unflushed(), [notified, writer, late]);
    }
}
