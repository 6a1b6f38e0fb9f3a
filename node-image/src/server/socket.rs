//! Reading from and closing clients' sockets.

use std::io::{self, Read};

use holdfast_store::store::LOOK_AHEAD_MAX;

use super::EventLoop;
use crate::config::Name;
use crate::engine::acl::certificate;
use crate::engine::clients::output_limit::{UNAUTHENTICATED_BYTES_MAX, check_output_size};
use crate::engine::clients::{Client, ClientId, ClientKind, turns};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, prefetch};
use crate::engine::standalone::relayed;
use crate::engine::{gateway, migration, replication};
use crate::net::io_threads::BUFFER_BYTES;

/// Reads of one client in one turn.
const READS_MAX: usize = 16;

/// So much of a pipeline is read before its requests run. The rest waits in the socket: a larger
/// query buffer would save little time, and it counts against `maxmemory`.
const PIPELINE_BYTES: usize = 128 * 1024;

/// A read of this size runs from the scratch buffer, which saves a copy. A smaller one joins the
/// group.
const IN_PLACE_BYTES: u64 = 4096;

/// From this size, an incomplete request is checked against the memory limit.
const LARGE_INPUT_BYTES: usize = 1 << 20;

enum Drained {
    /// The socket is empty.
    Yes,
    /// The same, but the bytes are still in the scratch buffer. The client has no other input.
    InPlace,
    /// There may be more.
    No,
    /// There may be more, but it stays in the socket because the unparsed input is at its limit.
    Full,
    /// The peer will send nothing more. What it has sent must still be answered.
    Ended,
    /// The connection broke.
    Broken,
}

impl EventLoop {
    /// Reads the available input and runs its requests. `ends` means that the peer has closed its
    /// side, so the EOF follows the bytes and no further event will report it. Short input waits
    /// for [`Self::run_group`].
    pub(super) fn read_client(&mut self, core: &mut Core, id: ClientId, ends: bool) {
        if defers_read(core, id) || self.postpone(core, id) && defers_read(core, id) {
            return;
        }
        let Some((read, mut drained)) = take_what_came(core, id, &mut self.scratch, ends) else {
            return;
        };
        // The group came first, and a script in it could read this client's next bytes.
        let is_kept = matches!(drained, Drained::InPlace)
            && (!self.group.is_empty() || turns::is_crowded(core));
        let Some(client) = core.clients.get_mut(id) else { return };
        if is_kept {
            client.add_input(self.scratch.get(..read as usize).unwrap_or_default());
            drained = Drained::Yes;
        }
        let joins_group = matches!(drained, Drained::Yes) && read > 0;
        client.is_grouped |= joins_group;
        // The input may exceed the memory limit even before it is parsed.
        core.count_client(id);
        core.evict_clients();
        if joins_group {
            self.group.push(id);
            if self.group.len() == LOOK_AHEAD_MAX || read >= IN_PLACE_BYTES {
                self.run_group(core);
            }
        } else {
            self.run_group(core);
            run_what_came(core, id, read, &drained, &self.scratch);
            check_limits(core, id);
        }
    }

    /// Runs the requests of the clients that were read but have not run. They are as cheap as a
    /// pipeline then: their keys are fetched from memory together, and no system call between them
    /// disturbs the processor's caches.
    pub(super) fn run_group(&mut self, core: &mut Core) {
        prefetch::first_keys(core, &self.group);
        for id in self.group.drain(..) {
            turns::go_on(core, id, &[]);
            check_limits(core, id);
        }
    }

    /// Removes a client from all state.
    pub(super) fn drop_client(core: &mut Core, id: ClientId) {
        gateway::ending::on_client_closed(core, id);
        dispatch::forget(core, id);
        core.unsubscribe_all(id);
        core.stop_tracking(id);
        core.stop_monitoring(id);
        core.forget_answers(id);
        replication::on_client_closed(core, id);
        migration::on_client_closed(core, id);
        let Some(mut client) = core.clients.remove(id) else { return };
        core.watched.remove(id, &client.watching);
        if let Some(socket) = client.socket.as_mut() {
            socket.say_goodbye();
            if let Err(error) = core.registry.deregister(socket) {
                tracing::debug!("failed to deregister a client socket: {error}");
            }
        }
    }
}

fn check_limits(core: &mut Core, id: ClientId) {
    check_input_size(core, id);
    // A client that is disconnected for its own limit must not cause others to be evicted.
    check_output_size(core, id);
    core.count_client(id);
    core.evict_clients();
}

/// Reads the available input and runs what is allowed during a busy script.
pub(super) fn read_beside_script(core: &mut Core, id: ClientId, scratch: &mut [u8]) {
    let Some((read, drained)) = take_what_came(core, id, scratch, false) else { return };
    // It may be in the script's group, behind the script.
    if read == 0 && core.clients.get(id).is_some_and(|client| client.is_grouped) {
        dispatch::go_on(core, id);
    }
    run_what_came(core, id, read, &drained, scratch);
    check_input_size(core, id);
}

/// Runs a client's buffered requests now that its wait may be over. Input that was left in its
/// socket for lack of room is read in the next turn.
pub(super) fn resume(core: &mut Core, id: ClientId) {
    turns::go_on(core, id, &[]);
    if !is_throttled(core, id)
        && let Some(client) = core.clients.get_mut(id)
        && std::mem::take(&mut client.left_unread)
    {
        core.want_read(id);
    }
    check_input_size(core, id);
    core.count_client(id);
}

/// Whether the node makes this client wait, and more of its input would risk its eviction.
fn is_throttled(core: &Core, id: ClientId) -> bool {
    core.memory.client_bytes_max.is_some_and(|max| core.clients.claims > max / 4)
        && core.clients.get(id).is_some_and(|one| {
            one.paused && (waiting_bytes(one) > BUFFER_BYTES || turns::has_enough_input(core, one))
        })
}

/// A deep pipeline stays in the socket while requests that were read earlier can still run;
/// [`resume`] queues the read again. A client that is blocked, paused or does not read its replies
/// has no such requests, so it can finish sending unless it is throttled.
fn defers_read(core: &mut Core, id: ClientId) -> bool {
    let is_throttled = is_throttled(core, id) || turns::waits(core, id);
    let Some(client) = core.clients.get_mut(id) else { return false };
    let defers = (client.has_backlog || is_throttled) && client.kind == ClientKind::Normal;
    client.left_unread |= defers;
    defers
}

/// Reads from the socket. Returns the number of bytes and whether there is more. A client that
/// presents a certificate is identified here.
fn take_what_came(
    core: &mut Core,
    id: ClientId,
    scratch: &mut [u8],
    ends: bool,
) -> Option<(u64, Drained)> {
    let client = core.clients.get(id)?;
    let step = turns::read_bytes_max(core, client).saturating_add(waiting_bytes(client));
    let bytes_max = input_bytes_max(core, client).min(step);
    let client = core.clients.get_mut(id).filter(|client| !client.close_now)?;
    let before = client.read_bytes;
    // Read one extra byte to detect that the limit is exceeded.
    let drained = read_all(client, scratch, ends, bytes_max.saturating_add(1));
    let (read, secured) = (client.read_bytes - before, client.is_secured());
    if read > 0 && client.is_relayed() {
        relayed::on_input(core, id);
    }
    core.shared.stats.net_input_bytes.add(read);
    core.shared.stats.reads.add(1);
    if secured {
        certificate::greet(core, id);
    }
    Some((read, drained))
}

/// Runs the requests read and schedules further reads. An EOF is dispatched only once: the client's
/// last requests may take many turns, because its replies wait like any others.
fn run_what_came(core: &mut Core, id: ClientId, read: u64, drained: &Drained, scratch: &[u8]) {
    let mut has_ended = false;
    if let (Drained::Ended, Some(client)) = (drained, core.clients.get_mut(id)) {
        has_ended = !std::mem::replace(&mut client.half_closed, true);
    }
    if matches!(drained, Drained::InPlace) {
        turns::go_on(core, id, scratch.get(..read as usize).unwrap_or_default());
    } else if read > 0 || has_ended {
        turns::go_on(core, id, &[]);
    }
    match drained {
        Drained::Yes | Drained::InPlace | Drained::Ended => {}
        // A TLS session may hold the rest, and no event would report it.
        Drained::No => {
            core.want_read(id);
        }
        Drained::Full => {
            let Some(client) = core.clients.get(id) else { return };
            if waiting_bytes(client) <= input_bytes_max(core, client) {
                core.want_read(id);
            } else if let Some(client) = core.clients.get_mut(id) {
                // Reading is pointless until the client continues. See `resume`.
                client.left_unread = true;
            }
        }
        // Many can break in one turn, each with replies that no limit counts any more.
        Drained::Broken => core.cut(id),
    }
}

/// Reads until the socket is empty or `bytes_max` bytes are unparsed, or until a pipeline should
/// run first.
fn read_all(client: &mut Client, scratch: &mut [u8], ends: bool, bytes_max: usize) -> Drained {
    // More input is left over only from a large request, or while the client waits.
    let is_pipeline = !client.is_peer() && waiting_bytes(client) < PIPELINE_BYTES;
    for _ in 0..READS_MAX {
        // What comes after the last request is not kept.
        let is_kept = !client.close_after_reply;
        let room = bytes_max.saturating_sub(waiting_bytes(client));
        if is_kept && room == 0 {
            return Drained::Full;
        }
        let Some(socket) = client.socket.as_mut() else { return Drained::Broken };
        let room = if is_kept { room.min(scratch.len()) } else { scratch.len() };
        let scratch = scratch.get_mut(..room).unwrap_or_default();
        match socket.read(scratch) {
            Ok(0) => return Drained::Ended,
            Ok(count) => {
                client.read_bytes += count as u64;
                if !is_kept {
                    continue;
                }
                let is_drained = socket.is_drained_by(count, scratch.len()) && !ends;
                if is_drained && client.input.is_empty() && count as u64 >= IN_PLACE_BYTES {
                    return Drained::InPlace;
                }
                client.add_input(scratch.get(..count).unwrap_or_default());
                if is_drained {
                    return Drained::Yes;
                }
                if is_pipeline && (PIPELINE_BYTES..bytes_max).contains(&waiting_bytes(client)) {
                    return Drained::No;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Drained::Yes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                tracing::debug!("failed to read from client {}: {error}", client.address);
                return Drained::Broken;
            }
        }
    }
    Drained::No
}

/// Bytes received and not yet parsed.
fn waiting_bytes(client: &Client) -> usize {
    client.input.len() - client.input_start
}

fn query_buffer_limit(core: &Core, client: &Client) -> usize {
    if client.is_unlimited() { usize::MAX } else { core.config.size(Name::ClientQueryBufferLimit) }
}

/// The limit on a client's unparsed bytes.
fn input_bytes_max(core: &Core, client: &Client) -> usize {
    let limit = query_buffer_limit(core, client);
    if dispatch::is_admitted(core, client) { limit } else { UNAUTHENTICATED_BYTES_MAX.min(limit) }
}

/// Disconnects a client with too much input and frees it now, as many in one turn would add up.
pub(super) fn check_input_size(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get(id) else { return };
    let waiting = waiting_bytes(client);
    let (queued, limit) = (client.multi_bytes(), query_buffer_limit(core, client));
    // An unauthenticated client may have sent a whole pipeline behind its AUTH; only a request
    // that is not complete within the limit is too much.
    let is_too_long = waiting > input_bytes_max(core, client) && !client.is_waiting();
    // The commands of an open transaction are input that has not run yet.
    if (is_too_long || waiting + queued > limit) && !client.close_now && !client.kind.is_own() {
        tracing::warn!(
            "Closing client that reached max query buffer length: addr={} qbuf={waiting} \
             multi-mem={queued}",
            client.address
        );
        core.shared.stats.query_buffer_disconnections.add(1);
        core.cut(id);
    } else if waiting > LARGE_INPUT_BYTES && !client.parser.is_fresh() {
        core.check_large_input(id);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use holdfast_wire::resp::request;

    use super::*;
    use crate::engine::clients::pause::PauseMode;
    use crate::engine::core::tests::{NOW_MS, connect, core, say, set};

    #[test]
    fn what_a_poll_beside_a_script_leaves_in_a_socket_is_read_in_the_next_turn() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        let mut scratch = [0; 8];
        other.write_all(&[b'\n'; 8 * READS_MAX + 8]).unwrap();
        read_beside_script(&mut core, id, &mut scratch);
        assert!(core.take_unread().contains(&id));
        read_beside_script(&mut core, id, &mut scratch);
        assert!(core.take_unread().is_empty());
    }

    #[test]
    fn a_large_request_runs_without_a_query_buffer_and_what_follows_it_is_kept() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        let (value, mut scratch) = ("v".repeat(16_000), vec![0; 64 * 1024]);
        let set = request::encode(&["SET", "k", &value]);
        other.write_all(&set).unwrap();
        read_beside_script(&mut core, id, &mut scratch);
        assert_eq!(core.clients.get(id).unwrap().input.capacity(), 0);
        let append = request::encode(&["APPEND", "k", &value]);
        for cut in [1, 9, 20, 5000, append.len() - 1] {
            for bytes in [[&set, &append[..cut]].concat(), append[cut..].to_vec()] {
                other.write_all(&bytes).unwrap();
                read_beside_script(&mut core, id, &mut scratch);
            }
        }
        let mut replies = Vec::new();
        core.clients.get_mut(id).unwrap().output.write_to(&mut replies, u64::MAX).unwrap();
        let expected = format!("+OK\r\n{}", "+OK\r\n:32000\r\n".repeat(5));
        assert_eq!(String::from_utf8_lossy(&replies), expected);
    }

    #[test]
    fn a_large_request_that_must_wait_outlives_the_scratch_buffer() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        core.pauses.pause(PauseMode::All, NOW_MS + 1, NOW_MS);
        for _ in 0..2 {
            other.write_all(&request::encode(&["APPEND", "k", &"v".repeat(16_000)])).unwrap();
            read_beside_script(&mut core, id, &mut vec![0; 64 * 1024]);
        }
        core.now_ms += 1;
        core.clients.get_mut(id).unwrap().paused = false;
        resume(&mut core, id);
        assert_eq!(core.clients.get(id).unwrap().output.len(), 2 * b":16000\r\n".len());
    }

    #[test]
    fn the_replies_of_a_broken_connection_are_freed_at_once() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        say(&mut core, id, &["ECHO", &"x".repeat(20_000)]);
        run_what_came(&mut core, id, 0, &Drained::Broken, &[]);
        assert!(core.clients.get(id).unwrap().memory_bytes() < 4096);
    }

    /// It could be the SCRIPT KILL that ends the script.
    #[test]
    fn a_request_that_was_read_with_a_long_script_is_answered_beside_it() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        core.clients.get_mut(id).unwrap().add_input(&request::encode(&["PING"]));
        read_beside_script(&mut core, id, &mut [0; 8]);
        assert!(
            core.clients.get(id).unwrap().output.is_empty(),
            "one that is resumed goes on waiting"
        );
        core.clients.get_mut(id).unwrap().is_grouped = true;
        read_beside_script(&mut core, id, &mut [0; 8]);
        assert_eq!(core.clients.get(id).unwrap().output.len(), b"+PONG\r\n".len());
    }

    #[test]
    fn a_pipeline_is_read_further_only_when_its_earlier_requests_have_run() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        other.write_all(&request::encode(&["PING"]).repeat(2500)).unwrap();
        read_beside_script(&mut core, id, &mut vec![0; 64 * 1024]);
        for _ in 0..2 {
            assert!(defers_read(&mut core, id));
            assert_eq!(core.take_resumable(), [id]);
            resume(&mut core, id);
            assert!(core.take_unread().contains(&id));
        }
        assert!(!defers_read(&mut core, id));
        assert_eq!(core.clients.get(id).unwrap().output.len(), 2500 * b"+PONG\r\n".len());
    }

    #[test]
    fn a_deep_pipeline_runs_in_a_small_query_buffer() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        let bytes = request::encode(&["EXISTS", &"k".repeat(1000)]).repeat(4000);
        let (total, mut scratch) = (bytes.len() as u64, vec![0; 64 * 1024]);
        let writer = std::thread::spawn(move || other.write_all(&bytes).map(|()| other));
        while core.clients.get(id).unwrap().read_bytes < total {
            read_beside_script(&mut core, id, &mut scratch);
            assert!(core.clients.get(id).unwrap().input.capacity() <= 4 * PIPELINE_BYTES);
        }
        let _other = writer.join().unwrap().unwrap();
        assert_eq!(core.clients.get(id).unwrap().output.len(), 4000 * b":0\r\n".len());
    }

    #[test]
    fn the_buffer_for_a_request_of_many_arguments_is_resized_a_few_times() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        let key = "k".repeat(1000);
        let bytes = request::encode(&[vec!["EXISTS"], vec![key.as_str(); 1000]].concat());
        let (mut scratch, mut capacities) = (vec![0; 64 * 1024], Vec::new());
        for chunk in bytes.chunks(10_000) {
            other.write_all(chunk).unwrap();
            read_beside_script(&mut core, id, &mut scratch);
            let input = &core.clients.get(id).unwrap().input;
            assert!(input.capacity() <= 5 * input.len().max(10_000));
            capacities.push(input.capacity());
        }
        capacities.dedup();
        assert!(capacities.len() <= 8, "{capacities:?}");
        assert_eq!(core.clients.get(id).unwrap().output.len(), b":0\r\n".len());
    }

    /// The limit applies while reading. Otherwise 1000 unauthenticated clients, at a megabyte each,
    /// would take a gigabyte until the end of the turn.
    #[test]
    fn no_more_is_read_before_authentication_than_is_allowed() {
        let mut core = core();
        set(&mut core, "requirepass", "pw");
        let (id, mut other) = connect(&mut core);
        other.write_all(b"*3\r\n$4\r\nAUTH\r\n$16000\r\n").unwrap();
        other.write_all(&vec![b'x'; 40_000]).unwrap();
        read_beside_script(&mut core, id, &mut vec![0; 64 * 1024]);
        let client = core.clients.get(id).unwrap();
        assert_eq!(client.read_bytes, UNAUTHENTICATED_BYTES_MAX as u64 + 1);
        assert!(client.close_now);
        assert_eq!(client.input.capacity(), 0);
    }

    #[test]
    fn what_was_left_in_the_socket_is_read_after_authentication() {
        let mut core = core();
        set(&mut core, "requirepass", "pw");
        let (id, mut other) = connect(&mut core);
        let long = "x".repeat(40_000);
        other.write_all(&request::encode(&["AUTH", "pw"])).unwrap();
        other.write_all(&request::encode(&["ECHO", &long])).unwrap();
        core.pauses.pause(PauseMode::All, NOW_MS + 1, NOW_MS);
        let mut scratch = vec![0; 64 * 1024];
        read_beside_script(&mut core, id, &mut scratch);
        assert!(core.take_unread().is_empty(), "there is no room for it");
        core.now_ms += 1;
        core.clients.get_mut(id).unwrap().paused = false;
        resume(&mut core, id);
        assert_eq!(core.take_unread().into_iter().collect::<Vec<_>>(), [id]);
        read_beside_script(&mut core, id, &mut scratch);
        assert!(core.clients.get(id).unwrap().output.len() > long.len());
    }

    /// Earlier replies must not count against the small output limit of an unauthenticated client.
    #[test]
    fn a_client_that_says_reset_still_gets_the_replies_before_that() {
        let mut core = core();
        set(&mut core, "requirepass", "pw");
        let (id, _other) = connect(&mut core);
        say(&mut core, id, &["AUTH", "pw"]);
        say(&mut core, id, &["ECHO", &"x".repeat(100_000)]);
        say(&mut core, id, &["RESET"]);
        check_output_size(&mut core, id);
        assert!(!core.clients.get(id).unwrap().close_now);
        // New output of that size exceeds the limit for unauthenticated clients.
        for _ in 0..1000 {
            say(&mut core, id, &["GET", "a"]);
        }
        check_output_size(&mut core, id);
        assert!(core.clients.get(id).unwrap().close_now);
    }
}
