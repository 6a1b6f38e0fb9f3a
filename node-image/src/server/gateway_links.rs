//! Reads the links of gateways, and runs the requests of their streams.

use std::time::Duration;

use super::{EventLoop, postponed, socket};
use crate::engine::clients::output_limit::check_output_size;
use crate::engine::clients::{ClientId, ClientKind, turns};
use crate::engine::core::Core;
use crate::engine::gateway::{input, link, output, view};

/// Reads of one link in one turn.
const READS_MAX: usize = 8;

/// Reads a link and runs its requests. With `ends`, an EOF follows the input.
pub(super) fn read(core: &mut Core, index: usize, ends: bool) {
    for _ in 0..READS_MAX {
        let has_more = input::read(core, index, ends);
        while let Some(id) = input::next_client(core, index) {
            run(core, id);
        }
        if !has_more || postponed::is_turn_full(core) {
            break;
        }
    }
    link::close_if_failed(core, index);
}

/// Takes over new links, and reads those that have input without an event.
pub(super) fn read_unread(core: &mut Core) {
    link::adopt_new(core);
    for index in 0..core.gateways.link_count() {
        if input::is_unread(&mut core.gateways, index) {
            read(core, index, true);
        }
    }
}

/// Reads every link, for lack of a poll.
pub(super) fn read_all(core: &mut Core) {
    view::announce(core);
    for index in 0..core.gateways.link_count() {
        read(core, index, false);
    }
}

/// Runs the requests in a stream's query buffer.
pub(super) fn run(core: &mut Core, id: ClientId) {
    core.count_client(id);
    // A client with a backlog is resumed once in each turn anyway.
    if core.clients.get(id).is_some_and(|client| !client.has_backlog) {
        turns::go_on(core, id, &[]);
    }
    socket::check_input_size(core, id);
    check_output_size(core, id);
    core.count_client(id);
    // Evicting the client of a running script would free nothing.
    if core.scripts.running.is_none() {
        core.evict_clients();
    }
}

/// Ends all streams and links before the process exits, so that gateways know what has not run.
pub(super) fn finish(core: &mut Core) {
    link::retire_all(core);
    if core.gateways.has_links() {
        // They would get no reply while this takes.
        let direct =
            core.clients.iter().filter(|it| it.kind == ClientKind::Normal && !it.is_stream());
        let direct: Vec<_> = direct.map(|client| client.id).collect();
        direct.into_iter().for_each(|id| core.close(id));
    }
    while core.gateways.has_links() {
        read_all(core);
        EventLoop::send_replies(core);
        EventLoop::drop_closed(core);
        output::send(core);
        std::thread::sleep(Duration::from_millis(1));
    }
}
