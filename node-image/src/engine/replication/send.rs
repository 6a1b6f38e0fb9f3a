//! Gives a part of the effect log to an online replica.

use std::ops::Range;

use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::net::relay::write_some;

/// A part of this size goes straight to the socket. A smaller one is queued, so that it can share
/// a system call with the turn's other output.
const DIRECT_BYTES: usize = 16 * 1024;

/// False if the log no longer has the range. An observer's part is always queued, because it has a
/// send budget, and waits for the write lease in a turn that has written.
pub(super) fn from_log(
    core: &mut Core,
    id: ClientId,
    range: Range<u64>,
    is_observer: bool,
) -> bool {
    let total_bytes = range.end.saturating_sub(range.start) as usize;
    let Some(halves) = core.log.slices(range) else { return false };
    let Some(client) = core.clients.get_mut(id).filter(|client| !client.close_now) else {
        return true;
    };
    // What is over the limit is not sent, even if the kernel would take it.
    let (hard, ..) = core.config.output_limit(client.output_class());
    let is_allowed = !is_observer && (hard == 0 || total_bytes <= hard);
    for &(mut half) in &halves {
        let is_direct = is_allowed && half.len() >= DIRECT_BYTES && client.output.is_empty();
        if let Some(socket) =
            client.socket.as_mut().filter(|one| is_direct && one.channel().is_none())
        {
            let Ok(sent) = write_some(socket, half) else {
                core.close(id);
                return true;
            };
            half = half.get(sent..).unwrap_or_default();
            client.written_bytes += sent as u64;
            core.shared.stats.count_output(sent, true);
        }
        client.output.push(half, 0);
    }
    core.want_flush(id);
    true
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::base::effect_log::EntryKind;
    use crate::engine::core::tests::{connect, core};

    #[test]
    fn an_observer_gets_nothing_before_the_flush() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        let start = core.log.end();
        core.log.append_raw(EntryKind::Effect, 0, None, &vec![0; 2 * DIRECT_BYTES]);
        assert!(from_log(&mut core, id, start..start + 2 * DIRECT_BYTES as u64, true));
        assert_eq!(core.clients.get(id).unwrap().output.len(), 2 * DIRECT_BYTES);
    }

    #[test]
    fn what_a_full_socket_refuses_is_queued_and_nothing_overtakes_it() {
        let mut core = core();
        let (id, mut other) = connect(&mut core);
        let mut stream = Vec::new();
        for turn in 0..100 {
            let bytes: Vec<u8> = (0..300_000).map(|at: usize| (at % 251 + turn) as u8).collect();
            let start = core.log.end();
            core.log.append_raw(EntryKind::Effect, 0, None, &bytes);
            assert!(from_log(&mut core, id, start..start + bytes.len() as u64, false));
            core.log.end_turn();
            stream.extend(bytes);
        }
        assert!(!from_log(&mut core, id, 0..1, false));
        let client = core.clients.get_mut(id).unwrap();
        assert!(client.written_bytes > 0 && !client.output.is_empty());
        let mut received = vec![0; client.written_bytes as usize];
        other.read_exact(&mut received).unwrap();
        client.output.write_to(&mut received, 0).unwrap();
        assert!(received == stream);
    }
}
