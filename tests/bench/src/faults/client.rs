//! Connections from a chosen source address, so that a partition can include or exclude a client.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use holdfast_testkit::Connection;
pub use holdfast_testkit::text;
use socket2::{Domain, Socket, Type};

/// `timeout` applies to connecting and to each read and write.
pub fn connect(from: Ipv4Addr, to: SocketAddrV4, timeout: Duration) -> io::Result<Connection> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddrV4::new(from, 0).into())?;
    socket.connect_timeout(&to.into(), timeout)?;
    Connection::over(socket.into(), timeout)
}
