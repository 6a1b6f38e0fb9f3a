//! Applies the received but unapplied part of the stream before a replica is promoted.
//!
//! Those writes were acknowledged to clients, and no other node may have them. So they are applied
//! first, whatever delayed them: a script, a pause or a slow disk.

use std::time::Duration;

use super::link::{fail, read, take};
use crate::engine::core::Core;

/// Exceeds any kernel socket buffer. Bounds the read if the primary keeps sending.
const BYTES_MAX: usize = 64 << 20;
const BUDGET: Duration = Duration::from_secs(1);

/// Applies the stream to its end.
pub(crate) fn take_rest(core: &mut Core) {
    let Some(following) = &mut core.replication.following else { return };
    if !following.is_streaming() {
        return;
    }
    following.ends = true;
    match take(core, b"") {
        Ok(()) => read(core, BUDGET, BYTES_MAX),
        Err(why) => fail(core, &why.to_string()),
    }
    core.end_unit();
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use holdfast_cluster::RoleChange;
    use holdfast_wire::resp::request::encode;

    use super::super::PrimaryAddress;
    use super::super::ack::send_ack;
    use super::super::link::{Stage, read_some};
    use super::*;
    use crate::engine::clients::pause::PauseMode;
    use crate::engine::cluster::on_message;
    use crate::engine::core::tests::core;
    use crate::engine::replication::link::PrimaryLink;
    use crate::messages::bus::FromBus;
    use crate::net::transport::Socket;

    /// A replica whose primary has written a key, and is gone.
    fn bereaved() -> Core {
        let mut core = core();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut primary = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, _) = listener.accept().unwrap();
        primary.write_all(&encode(&["SET", "key", "value"])).unwrap();
        drop(primary);
        assert!(socket.peek(&mut [0]).unwrap() > 0);
        socket.set_nonblocking(true).unwrap();
        let address = PrimaryAddress { host: String::new(), port: 0, hostname: String::new() };
        let mut following = PrimaryLink::new(address, core.now_ms);
        following.stage = Stage::Streaming;
        following.socket = Some(Socket::Plain(mio::net::TcpStream::from_std(socket)));
        following.more = true;
        core.replication.following = Some(following);
        core
    }

    /// A replica whose primary dies may be elected before it applies the last input: if a script
    /// kept it busy, if it was paused, or if a write to the dead primary failed first. It must not
    /// discard that input.
    #[test]
    fn what_has_come_of_the_stream_is_applied_before_this_node_takes_over() {
        type Happens = fn(&mut Core);
        let cases: [(&str, Happens); 3] = [
            ("a script", |_| {}),
            ("a pause", |core| {
                core.pauses.pause(PauseMode::All, core.now_ms + 10_000, core.now_ms);
                read_some(core);
                assert_eq!(core.store.len(0), 0);
            }),
            ("a word to the dead", |core| (0..3).for_each(|_| send_ack(core))),
        ];
        for (name, happens) in cases {
            let mut core = bereaved();
            happens(&mut core);
            on_message(&mut core, FromBus::Role(RoleChange::Primary { reign: 1 }));
            assert!(!core.replication.is_replica());
            assert_eq!(core.store.len(0), 1, "after {name}");
        }
    }

    #[test]
    fn a_stream_that_ended_during_a_pause_is_found_to_have_ended_afterwards() {
        let mut core = bereaved();
        core.pauses.pause(PauseMode::All, core.now_ms + 10_000, core.now_ms);
        read_some(&mut core);
        core.pauses.unpause();
        read_some(&mut core);
        assert_eq!(core.store.len(0), 1);
        read_some(&mut core);
        assert!(core.replication.is_stale());
    }
}
