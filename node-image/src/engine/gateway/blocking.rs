//! Reports the waits of blocked commands, so that a gateway can continue them on another node.
//!
//! ```text
//!   blocks ── earlier replies sent ──> Blocked ── a key is ready ──> Woken ──> it runs
//!                                         ^──────── it finds nothing ───────────┘
//! ```
//!
//! After `Blocked` and a broken link, the gateway repeats the command. So a pop runs only once the
//! kernel has `Woken`.

use holdfast_wire::gateway::{Frame, PAYLOAD_BYTES_MAX};
use holdfast_wire::resp::request;

use crate::base::clock::unix_ms;
use crate::engine::clients::{Blocked, ClientId, Clients};
use crate::engine::core::Core;

/// The blocked command of a stream.
#[derive(Debug, Default)]
pub(super) struct Wait {
    /// The gateway's timeout for the next blocking command, or 0 for never.
    timeout_ms: Option<u64>,
    /// The deadline and the rewritten request, while there is a wait to report or continue.
    current: Option<(Option<i64>, Vec<u8>)>,
    is_announced: bool,
}

impl Wait {
    /// A timeout applies to one blocking command, whether or not that blocks.
    pub(super) fn forget_timeout(&mut self) {
        self.timeout_ms = None;
    }
}

fn wait_of(clients: &mut Clients, id: ClientId) -> Option<&mut Wait> {
    Some(&mut clients.get_mut(id)?.stream.as_mut()?.wait)
}

pub(super) fn set_timeout(clients: &mut Clients, id: ClientId, timeout_ms: u64) {
    wait_of(clients, id).into_iter().for_each(|wait| wait.timeout_ms = Some(timeout_ms));
}

/// A client's request is about to block, with the arguments in `blocked`.
pub(crate) fn on_block(core: &mut Core, id: ClientId, blocked: &mut Blocked, request: &[&[u8]]) {
    let now_ms = core.now_ms;
    let Some(wait) = wait_of(&mut core.clients, id) else { return };
    if let Some(timeout_ms) = wait.timeout_ms {
        blocked.block.deadline_ms =
            (timeout_ms > 0).then(|| now_ms.saturating_add_unsigned(timeout_ms));
    }
    let rewritten =
        if blocked.args == request { Vec::new() } else { request::encode(&blocked.args) };
    // A request that fits into no frame is not reported.
    let fits = rewritten.len() + size_of::<u64>() <= PAYLOAD_BYTES_MAX;
    wait.current = fits.then_some((blocked.block.deadline_ms, rewritten));
    wait.is_announced = false;
}

/// A client's blocked command has its reply.
pub(crate) fn on_unblock(clients: &mut Clients, id: ClientId) {
    if let Some(wait) = wait_of(clients, id) {
        (wait.current, wait.is_announced) = (None, false);
    }
}

/// Reports a wait. Call it only when all earlier replies are sent: it names no request.
pub(super) fn announce(core: &mut Core, id: ClientId) {
    if let Some(stream) = core.clients.get_mut(id).and_then(|client| client.stream.as_mut())
        && let Some((deadline_ms, request)) = &stream.wait.current
        && let Some(link) = core.gateways.link(stream.link)
        && !std::mem::replace(&mut stream.wait.is_announced, true)
    {
        let left_ms = |at_ms: i64| at_ms.saturating_sub(core.now_ms).max(1).unsigned_abs();
        let timeout_ms = deadline_ms.map_or(0, left_ms);
        link.put(&Frame::Blocked { stream: stream.id, timeout_ms, request });
    }
}

/// Called before a blocked command runs again. False if it must not run now.
pub(crate) fn wake(core: &mut Core, id: ClientId) -> bool {
    let Some(client) = core.clients.get_mut(id) else { return true };
    let Some(stream) = &mut client.stream else { return true };
    let Some(link) = core.gateways.link(stream.link) else { return false };
    // A read can be repeated, so it needs no system call.
    let pops = client.blocked.as_ref().is_some_and(|blocked| blocked.command.is_write());
    // After a long silence of this node, the gateway has reported the timeout itself.
    if pops && matches!(stream.wait.current, Some((Some(at_ms), _)) if at_ms < unix_ms() as i64) {
        return false;
    }
    let now_ms = core.shared.clock.now_ms();
    if pops && !link.has_room() && !link.write(now_ms) {
        return false;
    }
    if std::mem::take(&mut stream.wait.is_announced) {
        link.put(&Frame::Woken(stream.id));
    }
    // The frame of an earlier attempt may still be unsent.
    let may_run = !pops || link.write(now_ms);
    // If it does not run, or blocks again, the flush reports that.
    core.want_flush(id);
    may_run
}
