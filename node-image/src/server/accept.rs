//! Opens listeners, and accepts or rejects client connections.

use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Token};

use super::EventLoop;
use crate::config::{Config, Name};
use crate::engine::clients::listeners::watch;
use crate::engine::clients::{ClientKind, peers};
use crate::engine::core::Core;
use crate::engine::standalone::{Destination, Incoming, destination, relayed, reports};
use crate::net::listen::read_port;
use crate::net::tokens::CLIENT_TOKENS;
use crate::net::transport::{Socket, keep_alive};

/// Maximum connections accepted per turn, so that a flood does not starve existing clients.
const ACCEPTS_MAX: usize = 1000;
/// How long a replica holds a connection while it has no primary. It then serves it with errors.
const HOLD_MS: i64 = 3000;

impl EventLoop {
    /// Registers listeners, which accept from the next turn on. `secured` means TLS.
    pub(crate) fn serve(
        &mut self,
        core: &mut Core,
        listeners: Vec<TcpListener>,
        secured: bool,
    ) -> io::Result<()> {
        for listener in listeners {
            watch(core, listener, secured)?;
        }
        self.to_accept = true;
        Ok(())
    }

    /// Adds a connection that was created elsewhere, by a test or a fuzz target.
    pub fn take_in(&mut self, core: &mut Core, socket: mio::net::UnixStream) {
        let name = "made elsewhere:0";
        welcome(core, Socket::Local(socket), &From::Here(name.to_owned()), name.to_owned());
    }

    pub(super) fn accept_all(&mut self, core: &mut Core) {
        self.to_accept |= accept_some(core);
    }
}

/// Accepts pending connections, up to the limit per turn. True if there may be more.
pub(super) fn accept_some(core: &mut Core) -> bool {
    let mut accepted = Vec::new();
    let mut more = false;
    for (listener, secured) in &core.listeners {
        loop {
            if accepted.len() >= ACCEPTS_MAX {
                more = true;
                break;
            }
            match listener.accept() {
                Ok((socket, address)) => accepted.push((socket, address, *secured)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    // Usually out of file descriptors. The connections stay in the kernel's queue,
                    // and a later tick retries.
                    tracing::warn!("Accepting client connection: {error}");
                    break;
                }
            }
        }
    }
    for (socket, address, secured) in accepted {
        set_socket_options(&core.config, &socket);
        route(core, Incoming { socket, address, secured, since_ms: core.now_ms });
    }
    more | accept_local(core)
}

/// Routes the connections that were held for lack of a primary again, and reports the relayed ones.
pub(super) fn route_held(core: &mut Core) {
    for incoming in std::mem::take(&mut core.standalone.held) {
        route(core, incoming);
    }
    reports::send_if_due(core);
}

/// Serves a TCP connection here, or in standalone mode relays or holds it.
fn route(core: &mut Core, incoming: Incoming) {
    let local = incoming.socket.local_addr().ok();
    let is_at = |port: i64| local.is_some_and(|at| i64::from(at.port()) == port);
    let is_reader = is_at(read_port(&core.config, incoming.secured).into());
    let is_external = is_at(core.config.int(Name::ExternalPort));
    let from = From::Network { address: incoming.address, is_external, is_reader };
    match destination(core, incoming.secured) {
        // `welcome` sends the rejection.
        _ if is_reader || peers::is_full(core) || rejection(core, &from).is_some() => {}
        Destination::Primary(primary) => {
            let relayed = TcpStream::connect(primary).and_then(|primary| {
                set_socket_options(&core.config, &primary);
                core.standalone.relay(incoming, primary)
            });
            if let Err(error) = relayed {
                tracing::warn!("failed to relay a client to the primary at {primary}: {error}");
            }
            return;
        }
        Destination::Unknown if (0..HOLD_MS).contains(&(core.now_ms - incoming.since_ms)) => {
            return core.standalone.held.push(incoming);
        }
        Destination::Unknown | Destination::Here => {}
    }
    if let Some(socket) = secure(core, incoming.socket, incoming.secured) {
        welcome(core, socket, &from, local.map_or_default(|at| at.to_string()));
    }
}

/// Accepts pending connections on the Unix socket.
fn accept_local(core: &mut Core) -> bool {
    let mut accepted = Vec::new();
    let Some(unix) = &core.unix_socket else { return false };
    let path = format!("{}:0", unix.path.display());
    while accepted.len() < ACCEPTS_MAX {
        match unix.listener.accept() {
            Ok((socket, _)) => accepted.push(socket),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => {
                tracing::warn!("Accepting client connection: {error}");
                break;
            }
        }
    }
    let more = accepted.len() >= ACCEPTS_MAX;
    for socket in accepted {
        welcome(core, Socket::Local(socket), &From::Here(path.clone()), path.clone());
    }
    more
}

/// Where a client comes from.
enum From {
    /// By TCP.
    Network {
        /// The client's address.
        address: SocketAddr,
        /// It connected to `external-port`.
        is_external: bool,
        /// It connected to `read-port` or `tls-read-port`.
        is_reader: bool,
    },
    /// By the Unix socket with this name.
    Here(String),
}

impl From {
    fn is_loopback(&self) -> bool {
        let Self::Network { address, .. } = self else { return true };
        match address.ip() {
            IpAddr::V4(ip) => ip.is_loopback(),
            IpAddr::V6(ip) => {
                ip.is_loopback() || ip.to_ipv4_mapped().is_some_and(|v4| v4.is_loopback())
            }
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Network { address, .. } => address.to_string(),
            Self::Here(path) => path.clone(),
        }
    }
}

/// Rejects a client with a one-line error.
fn send_away(mut socket: Socket, error: &str) {
    if matches!(socket, Socket::Secured(_)) {
        // A TLS client has not done the handshake yet, so it only sees the connection close.
        return;
    }
    // One short line into an empty socket buffer; if it does not fit, it is not worth waiting for.
    if let Err(error) = socket.write_all(format!("-{error}\r\n").as_bytes()) {
        tracing::debug!("failed to send the rejection to a client: {error}");
    }
}

/// Wraps a connection in TLS if its port requires that. `None` if that fails.
fn secure(core: &Core, socket: TcpStream, secured: bool) -> Option<Socket> {
    if !secured {
        return Some(Socket::Plain(socket));
    }
    let contexts = core.shared.tls.contexts()?;
    match Socket::accepted(socket, Arc::clone(&contexts.server)) {
        Ok(socket) => Some(socket),
        Err(error) => {
            tracing::warn!("failed to start a TLS session: {error}");
            None
        }
    }
}

/// The error for a connection that this node does not accept.
fn rejection(core: &Core, from: &From) -> Option<&'static str> {
    if core.is_cluster() && core.config.yes(Name::HoldfastArbiter) {
        Some("ERR This node is an arbiter and serves no clients")
    } else if peers::is_full(core) && !peers::has_surplus_room(core) {
        Some(peers::refusal(core))
    } else if core.acl.is_open() && !from.is_loopback() && core.config.yes(Name::ProtectedMode) {
        Some(
            "DENIED This node runs in protected mode: without a password (`requirepass`) it \
             accepts only loopback connections. Set a password, or turn `protected-mode` off if \
             the network is trusted.",
        )
    } else {
        None
    }
}

fn welcome(core: &mut Core, socket: Socket, from: &From, local: String) {
    core.shared.stats.connections.add(1);
    if let Some(error) = rejection(core, from) {
        core.shared.stats.rejected_connections.add(1);
        return send_away(socket, error);
    }
    let (open, is_surplus) = (core.acl.is_open(), peers::is_full(core));
    let now_ms = core.now_ms;
    let id = core.clients.add(ClientKind::Normal, None, now_ms);
    let token = Token(CLIENT_TOKENS + id.place);
    let interest = Interest::READABLE | Interest::WRITABLE;
    let registered = core.io_threads.adopt(socket, token).and_then(|mut socket| {
        core.registry.register(&mut socket, token, interest).map(|()| socket)
    });
    match registered {
        Ok(socket) => core.clients.attach(id, socket),
        Err(error) => {
            tracing::warn!("failed to register a client socket: {error}");
            core.clients.remove(id);
            return;
        }
    }
    if let Some(client) = core.clients.get_mut(id) {
        client.address = from.name();
        client.local_address = local;
        client.is_external = matches!(from, From::Network { is_external: true, .. });
        client.is_reader = matches!(from, From::Network { is_reader: true, .. });
        client.user = std::sync::Arc::clone(core.acl.default_user());
        client.authenticated = open;
        if is_surplus {
            client.admit_as_surplus();
        }
    }
    core.count_client(id);
    if let From::Network { address, is_reader: false, .. } = from {
        relayed::on_accepted(core, id, *address);
    }
}

pub(crate) fn set_socket_options(config: &Config, socket: &TcpStream) {
    let keepalive_s = config.int(Name::TcpKeepalive);
    let set = || {
        socket.set_nodelay(true)?;
        if keepalive_s > 0 {
            keep_alive(socket, Duration::from_secs(keepalive_s as u64))?;
        }
        io::Result::Ok(())
    };
    if let Err(error) = set() {
        tracing::debug!("failed to set a client's socket options: {error}");
    }
}
