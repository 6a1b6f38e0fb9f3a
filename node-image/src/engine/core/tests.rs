//! A `Core` without threads, for tests.

use std::net::{TcpListener, TcpStream};

use holdfast_store::{HashSeed, StoreConfig};

use super::*;
use crate::messages::mailbox;
use crate::net::transport::Socket;

/// The test core's Unix time, independent of the system clock.
pub(crate) const NOW_MS: i64 = 1_000_000;

/// A core with an empty database and the default configuration, at [`NOW_MS`].
pub(crate) fn core() -> Core {
    with_disk(mailbox(None).0)
}

/// Like `core`, but messages for the disk thread go to `to_disk`.
pub(crate) fn with_disk(to_disk: Outbox<ToDisk>) -> Core {
    let config = Arc::new(Config::default());
    let log = crate::config::logging::start(&config).unwrap();
    let boot_id = holdfast_wire::id::BootId([0; 16]);
    let poll = mio::Poll::new().unwrap();
    let parts = Parts {
        shared: Arc::new(Shared::new(config, boot_id, String::new(), 0, log)),
        store: Store::new(StoreConfig { databases: 1, cluster: false, seed: HashSeed([0; 16]) }),
        to_bus: mailbox(None).0,
        to_disk,
        to_core: mailbox(None).0,
        registry: poll.registry().try_clone().unwrap(),
        now_ms: NOW_MS,
    };
    let mut core = Core::new(parts, crate::commands::table::get());
    core.serve_while_busy = crate::server::busy_script::serve_others;
    core
}

/// Sets a directive.
pub(crate) fn set(core: &mut Core, directive: &str, value: &str) {
    let mut config = Config::clone(&core.config);
    config.set(crate::config::table::find(directive).unwrap(), &[value]).unwrap();
    core.set_config(config);
}

/// Connects a new client. Returns its ID and the other end of its connection.
pub(crate) fn connect(core: &mut Core) -> (ClientId, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let other = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (socket, _) = listener.accept().unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = Socket::Plain(mio::net::TcpStream::from_std(socket));
    let id = core.clients.add(ClientKind::Normal, Some(socket), core.now_ms);
    let is_open = core.acl.is_open();
    core.clients.get_mut(id).unwrap().authenticated = is_open;
    (id, other)
}

/// Sends a request as this client and runs it.
pub(crate) fn say(core: &mut Core, id: ClientId, args: &[&str]) {
    core.clients.get_mut(id).unwrap().input.extend(request::encode(args));
    // A command that a busy host has delayed sets the time from the wall clock.
    let now_ms = core.now_ms;
    crate::engine::dispatch::go_on(core, id);
    core.now_ms = now_ms;
}
