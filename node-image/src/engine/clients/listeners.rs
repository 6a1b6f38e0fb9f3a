//! Replaces the listeners on CONFIG SET of `port` or `bind`, while clients stay connected.
//!
//! A free port is opened before the old one is closed. If old and new addresses conflict (`*` and
//! `127.0.0.1` on one port), the old ones are closed first, and are restored if the new ones fail.
//! The cluster bus port does not change.

use std::io;
use std::net::SocketAddr;
use std::task::Poll;

use mio::net::TcpListener;
use mio::{Interest, Token};

use crate::config::{Config, Name};
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::net::listen::{Endpoint, ListenError, endpoints};
use crate::net::tokens::LISTENERS;

/// True while a CONFIG SET that opens sockets must wait for the host names in `bind` to resolve.
/// The current names are needed too, to roll back if it fails.
pub(crate) fn awaits_lookup<A: AsRef<[u8]>>(core: &Core, command: &Command, args: &[A]) -> bool {
    if (command.container, command.name) != ("config", "set") {
        return false;
    }
    let is_pending = |bind: &str| {
        let names = bind.split_whitespace().map(|host| host.trim_start_matches('-'));
        let names = names.filter(|name| !name.ends_with('*'));
        // Not `any`: all lookups start at once.
        names.filter(|name| core.lookups.poll(name, core.now_ms).is_pending()).count() > 0
    };
    let present = core.config.text(Name::Bind);
    let (settings, _) = args.get(2..).unwrap_or_default().as_chunks();
    settings.iter().any(|[name, value]| match name.as_ref().to_ascii_lowercase().as_slice() {
        b"bind" => is_pending(&format!("{present} {}", String::from_utf8_lossy(value.as_ref()))),
        b"port" | b"tls-port" | b"external-port" | b"read-port" | b"tls-read-port" => {
            is_pending(present)
        }
        _ => false,
    })
}

/// Listens on exactly the addresses in `config`. On an error, restores the previous listeners.
pub(crate) fn listen_anew(core: &mut Core, config: &Config) -> Result<(), ListenError> {
    let resolve = |name: &str| match core.lookups.poll(name, core.now_ms) {
        Poll::Ready(answer) => answer,
        Poll::Pending => Err("the host name is still being resolved; try again".to_owned()),
    };
    let wanted = endpoints(config, &resolve)?;
    let is_open = |core: &Core, one: &Endpoint| {
        core.listeners
            .iter()
            .any(|(open, secured)| *secured == one.secured && address_of(open) == Some(one.address))
    };
    let missing: Vec<&Endpoint> = wanted.iter().filter(|one| !is_open(core, one)).collect();
    let is_unwanted = |listener: &TcpListener, secured: bool| {
        let address = address_of(listener);
        !wanted.iter().any(|one| one.secured == secured && Some(one.address) == address)
    };
    let in_the_way = |listener: &TcpListener| {
        let port = address_of(listener).map(|address| address.port());
        missing.iter().any(|one| Some(one.address.port()) == port)
    };
    let before = std::mem::take(&mut core.listeners);
    let (mut unwanted, kept): (Vec<_>, Vec<_>) =
        before.into_iter().partition(|(listener, secured)| is_unwanted(listener, *secured));
    core.listeners = kept;
    let mut closed = Vec::new();
    unwanted.retain_mut(|(listener, secured)| {
        let goes = in_the_way(listener);
        if goes && let Some(address) = address_of(listener) {
            closed.push(Endpoint { address, optional: true, secured: *secured });
            forget(core, listener);
        }
        !goes
    });
    match open_all(core, config, missing.into_iter()) {
        Ok(()) => {
            for (mut listener, _) in unwanted {
                forget(core, &mut listener);
            }
            Ok(())
        }
        Err(error) => {
            core.listeners.append(&mut unwanted);
            if let Err(again) = open_all(core, config, closed.iter()) {
                tracing::warn!("failed to restore the previous listeners: {again}");
            }
            Err(error)
        }
    }
}

fn address_of(listener: &TcpListener) -> Option<SocketAddr> {
    listener.local_addr().ok()
}

fn forget(core: &Core, listener: &mut TcpListener) {
    if let Err(error) = core.registry.deregister(listener) {
        tracing::debug!("failed to stop listening: {error}");
    }
}

/// Opens all or none.
fn open_all<'a>(
    core: &mut Core,
    config: &Config,
    missing: impl Iterator<Item = &'a Endpoint>,
) -> Result<(), ListenError> {
    let opened: Result<Vec<_>, _> = missing.map(|one| one.open(config)).collect();
    for (listener, secured) in opened?.into_iter().flatten() {
        if let Err(error) = watch(core, listener, secured) {
            tracing::warn!("failed to register a client listener: {error}");
        }
    }
    Ok(())
}

/// Registers a listener, so that it accepts clients from the next turn on.
pub(crate) fn watch(core: &mut Core, mut listener: TcpListener, secured: bool) -> io::Result<()> {
    // Tokens may be shared: one only signals that some listener has a pending connection.
    let at = core.listeners.len() % LISTENERS.len();
    core.registry.register(&mut listener, Token(LISTENERS.start + at), Interest::READABLE)?;
    core.listeners.push((listener, secured));
    Ok(())
}
