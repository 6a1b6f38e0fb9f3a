//! Opens listening TCP sockets at the addresses of `bind`.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use mio::net::TcpListener;
use socket2::{Domain, Type};

use super::resolver;
use crate::config::{Config, Name};

/// A port that cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error("Could not create server TCP listening socket {address}: bind: {source}")]
pub(crate) struct ListenError {
    address: String,
    source: io::Error,
}

impl ListenError {
    fn no_address(host: &str, why: &str) -> Self {
        let source = io::Error::other(format!("invalid address: {why}"));
        ListenError { address: host.to_owned(), source }
    }
}

/// The addresses of `bind`, each with whether it is optional. An empty list disables TCP.
fn bind_addresses(
    config: &Config,
    resolve: Resolve<'_>,
) -> Result<Vec<(IpAddr, bool)>, ListenError> {
    let mut all = Vec::new();
    for host in config.text(Name::Bind).split_whitespace() {
        let optional = host.starts_with('-');
        let host = host.trim_start_matches('-');
        let address = match host {
            "*" => Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            "::*" => Ok(IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
            host => host.parse().or_else(|_| resolve(host)),
        };
        match address {
            Ok(address) => all.push((address, optional)),
            Err(_) if optional => {}
            Err(why) => return Err(ListenError::no_address(host, &why)),
        }
    }
    Ok(all)
}

/// Finds the address of a host name.
type Resolve<'a> = &'a dyn Fn(&str) -> Result<IpAddr, String>;

/// Opens the sockets that the configuration names, for the client port.
pub(crate) fn listen(config: &Config) -> Result<Vec<TcpListener>, ListenError> {
    listen_at(config, config.int(Name::Port) as u16)
}

/// Opens the sockets of `tls-port`.
pub(crate) fn listen_secured(config: &Config) -> Result<Vec<TcpListener>, ListenError> {
    listen_at(config, config.int(Name::TlsPort) as u16)
}

/// Opens the sockets of `external-port`, which speak TLS where there is a `tls-port`.
pub(crate) fn listen_external(config: &Config) -> Result<Vec<TcpListener>, ListenError> {
    listen_at(config, config.int(Name::ExternalPort) as u16)
}

/// The read port without TLS or with it. It is 0 while the client port of that kind is closed.
pub(crate) fn read_port(config: &Config, secured: bool) -> u16 {
    let (main, read) =
        if secured { (Name::TlsPort, Name::TlsReadPort) } else { (Name::Port, Name::ReadPort) };
    if config.int(main) == 0 { 0 } else { config.int(read) as u16 }
}

/// Opens sockets at the addresses of `bind`, for any port; none for port 0.
pub(crate) fn listen_at(config: &Config, port: u16) -> Result<Vec<TcpListener>, ListenError> {
    let mut listeners = Vec::new();
    for one in endpoints_at(config, port, false, &resolver::first_address)? {
        listeners.extend(one.open(config)?.map(|(listener, _)| listener));
    }
    Ok(listeners)
}

/// An address to listen on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// The host may lack this address.
    pub(crate) optional: bool,
    /// Clients use TLS there.
    pub(crate) secured: bool,
}

impl Endpoint {
    /// Listens there. `None` if the address is optional and the host lacks it.
    pub(crate) fn open(self, config: &Config) -> Result<Option<(TcpListener, bool)>, ListenError> {
        let backlog = config.int(Name::TcpBacklog).max(1) as i32;
        match listen_on(self.address, backlog) {
            Ok(listener) => Ok(Some((listener, self.secured))),
            Err(error) if self.optional && is_missing(&error) => Ok(None),
            Err(source) => {
                let address = format!("{}:{}", self.address.ip(), self.address.port());
                Err(ListenError { address, source })
            }
        }
    }
}

fn endpoints_at(
    config: &Config,
    port: u16,
    secured: bool,
    resolve: Resolve<'_>,
) -> Result<Vec<Endpoint>, ListenError> {
    let addresses = if port == 0 { Vec::new() } else { bind_addresses(config, resolve)? };
    let at_port =
        |(ip, optional)| Endpoint { address: SocketAddr::new(ip, port), optional, secured };
    Ok(addresses.into_iter().map(at_port).collect())
}

/// Every address where clients are to be served.
pub(crate) fn endpoints(
    config: &Config,
    resolve: Resolve<'_>,
) -> Result<Vec<Endpoint>, ListenError> {
    let port = |name| config.int(name) as u16;
    let mut all = endpoints_at(config, port(Name::Port), false, resolve)?;
    all.extend(endpoints_at(config, port(Name::TlsPort), true, resolve)?);
    all.extend(endpoints_at(config, port(Name::ExternalPort), port(Name::TlsPort) != 0, resolve)?);
    for secured in [false, true] {
        all.extend(endpoints_at(config, read_port(config, secured), secured, resolve)?);
    }
    Ok(all)
}

/// True if the host has no such address or protocol.
fn is_missing(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let missing = [Errno::ADDRNOTAVAIL, Errno::AFNOSUPPORT, Errno::PROTONOSUPPORT];
    Errno::from_io_error(error).is_some_and(|errno| missing.contains(&errno))
}

fn listen_on(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let domain = if address.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 };
    let socket = socket2::Socket::new(domain, Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(TcpListener::from_std(socket.into()))
}
