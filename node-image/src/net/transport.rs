//! One socket type for plain TCP, Unix and TLS connections.
//!
//! All are non-blocking and edge-triggered: reads and writes continue until `WouldBlock`, and the
//! poller then reports the next opportunity.
//!
//! ```text
//!   Socket::Plain, Socket::Local   application bytes <──────────────────> kernel
//!   Socket::Secured                application bytes <── TLS records ──> kernel
//! ```
//!
//! A TLS session differs in two ways. It may hold records that the kernel has not accepted yet:
//! [`Socket::push`] retries them, and must be called when the socket becomes writable. And a short
//! read may not mean that the socket is empty ([`Socket::is_drained_by`]). Pending records are
//! bounded, because no more data is accepted while any remain.

use std::cell::RefCell;
use std::io::{self, IoSlice, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use super::io_threads::Channel;

/// The memory of a TLS session with small records.
pub(crate) const SESSION_BYTES: usize = 10 * 1024;

/// Maximum bytes that a TLS session accepts per write.
const WRITE_BYTES_MAX: usize = 64 * 1024;
/// Bounds on the bytes of TLS records per read.
const READ_BYTES_MIN: usize = 4 * 1024;
const READ_BYTES_MAX: usize = 64 * 1024;
/// Linux's `MSG_NOSIGNAL`, as the standard library passes it to `send`.
const NO_SIGNAL: std::ffi::c_int = 0x4000;

thread_local! {
    /// Records on their way from the kernel into a session.
    static RECORDS: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into());
}

/// A connection. See the module documentation.
#[derive(Debug)]
pub(crate) enum Socket {
    /// Plaintext TCP.
    Plain(TcpStream),
    /// A Unix socket.
    Local(UnixStream),
    /// Secured by TLS.
    Secured(Box<Secured>),
    /// A client connection that an I/O thread serves and polls.
    Threaded(Box<Channel>),
}

/// A connection with a TLS session over it.
#[derive(Debug)]
pub(crate) struct Secured {
    socket: TcpStream,
    session: Connection,
    /// The peer's certificate has already been taken.
    certificate_taken: bool,
    /// Records that were read when the caller had no room for their contents.
    unread: Vec<u8>,
    /// The bytes of records since the last plaintext, and those that it took to get that. The
    /// session keeps a buffer of that size until more arrives.
    record_bytes: [usize; 2],
    /// The size of the last write.
    written_bytes: usize,
    /// The last read emptied the kernel's buffer.
    is_drained: bool,
    has_ended: bool,
}

impl Socket {
    /// The server end of a TLS connection. The handshake happens within reads and writes.
    pub(crate) fn accepted(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let session = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Self::secured(socket, session.into()))
    }

    /// The client end of a TLS connection. The peer's certificate is verified against `name`.
    pub(crate) fn opened(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let session = ClientConnection::new(config, name).map_err(io::Error::other)?;
        Ok(Self::secured(socket, session.into()))
    }

    fn secured(socket: TcpStream, mut session: Connection) -> Self {
        // The writer bounds the pending data. A limit here would make a short write look like a
        // full socket buffer, and no writable event would follow.
        session.set_buffer_limit(None);
        Self::Secured(Box::new(Secured {
            socket,
            session,
            certificate_taken: false,
            unread: Vec::new(),
            record_bytes: [0; 2],
            written_bytes: 0,
            is_drained: false,
            has_ended: false,
        }))
    }

    /// The underlying TCP socket, if any.
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Local(_) | Self::Threaded(_) => None,
            Self::Secured(secured) => Some(&secured.socket),
        }
    }

    fn source(&mut self) -> Option<&mut dyn Source> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Local(socket) => Some(socket),
            Self::Secured(secured) => Some(&mut secured.socket),
            Self::Threaded(_) => None,
        }
    }

    pub(crate) fn is_secured(&self) -> bool {
        self.channel().map_or(matches!(self, Self::Secured(_)), |channel| channel.is_secured)
    }

    pub(crate) fn channel(&self) -> Option<&Channel> {
        if let Self::Threaded(channel) = self { Some(channel) } else { None }
    }

    /// True when a read of `count` bytes into room for `room` shows that the kernel has no more.
    pub(crate) fn is_drained_by(&self, count: usize, room: usize) -> bool {
        count < room && !matches!(self, Self::Secured(secured) if !secured.is_drained)
    }

    /// True while TLS records are pending that the kernel has not accepted.
    pub(crate) fn holds_back(&self) -> bool {
        match self {
            Self::Plain(_) | Self::Local(_) => false,
            Self::Secured(secured) => secured.session.wants_write(),
            Self::Threaded(channel) => channel.holds_back(),
        }
    }

    /// An estimate of what a TLS session buffers beyond [`SESSION_BYTES`].
    #[inline]
    pub(crate) fn buffered_bytes(&self) -> usize {
        let Self::Secured(secured) = self else { return 0 };
        let [partial, last] = secured.record_bytes;
        let unsent = if secured.session.wants_write() { secured.written_bytes } else { 0 };
        2 * partial.max(last).saturating_sub(READ_BYTES_MIN) + secured.unread.capacity() + unsent
    }

    /// Retries writing pending TLS records. Call when the socket becomes writable.
    pub(crate) fn push(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) | Self::Local(_) => Ok(()),
            Self::Secured(secured) => secured.push(),
            Self::Threaded(channel) => channel.bypass(|_| Ok(0)).map(drop),
        }
    }

    /// Sends a TLS `close_notify`, on a best-effort basis.
    pub(crate) fn say_goodbye(&mut self) {
        if let Self::Threaded(channel) = self {
            let _ = channel.bypass(|socket| {
                socket.say_goodbye();
                Ok(0)
            });
        }
        if let Self::Secured(secured) = self {
            secured.session.send_close_notify();
            if let Err(error) = secured.push() {
                tracing::debug!("failed to close a TLS session cleanly: {error}");
            }
        }
    }

    /// Lets the peer see the end of the output. Its input can still be read.
    pub(crate) fn end_output(&mut self) {
        self.say_goodbye();
        if let Some(Err(error)) = self.tcp().map(|tcp| tcp.shutdown(std::net::Shutdown::Write)) {
            tracing::debug!("failed to shut a connection down: {error}");
        }
    }

    /// True until the TLS handshake has finished.
    pub(crate) fn is_opening(&self) -> bool {
        if let Self::Threaded(channel) = self {
            return channel.is_secured && channel.with_socket(|socket| socket.is_opening());
        }
        matches!(self, Self::Secured(secured) if secured.session.is_handshaking())
    }

    /// The certificate that the peer presented, if any. It is returned only once, after the
    /// handshake.
    pub(crate) fn take_certificate(&mut self) -> Option<Vec<u8>> {
        if let Self::Threaded(channel) = self {
            return channel.with_socket(Self::take_certificate);
        }
        let Self::Secured(secured) = self else { return None };
        if secured.certificate_taken || secured.session.is_handshaking() {
            return None;
        }
        secured.certificate_taken = true;
        secured.session.peer_certificates()?.first().map(|certificate| certificate.to_vec())
    }

    /// The error with which a connect or the connection ended, if it did.
    pub(crate) fn take_error(&self) -> io::Result<Option<io::Error>> {
        match self {
            Self::Local(socket) => socket.take_error(),
            _ => self.tcp().map_or(Ok(None), TcpStream::take_error),
        }
    }

    /// The other side's address.
    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.tcp().map_or_else(no_address, TcpStream::peer_addr)
    }

    /// This side's address.
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp().map_or_else(no_address, TcpStream::local_addr)
    }

    /// Sets `TCP_NODELAY`.
    pub(crate) fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.tcp().map_or(Ok(()), |socket| socket.set_nodelay(nodelay))
    }

    /// See [`keep_alive`].
    pub(crate) fn keep_alive(&self, time: Duration) -> io::Result<()> {
        self.tcp().map_or(Ok(()), |tcp| keep_alive(tcp, time))
    }

    /// Lets the kernel take only about so many bytes beyond what the peer has room for.
    pub(crate) fn limit_unsent(&self, bytes: u32) -> io::Result<()> {
        self.tcp().map_or(Ok(()), |tcp| socket2::SockRef::from(tcp).set_tcp_notsent_lowat(bytes))
    }
}

/// Has the kernel close the connection once the peer has been gone for twice this time.
pub(crate) fn keep_alive(socket: &TcpStream, time: Duration) -> io::Result<()> {
    let interval = (time / 3).max(Duration::from_secs(1));
    let probes = socket2::TcpKeepalive::new().with_time(time).with_interval(interval);
    socket2::SockRef::from(socket).set_tcp_keepalive(&probes.with_retries(3))
}

impl Secured {
    fn push(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut self.socket) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads as much as a plain socket would in one call. rustls itself would ask for 4 KB.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let unread = std::mem::take(&mut self.unread);
        let mut filled = self.decrypt(&unread, buffer)?;
        while filled == 0 && !self.has_ended && !buffer.is_empty() {
            filled = RECORDS.with_borrow_mut(|records| {
                let records = &mut records[..buffer.len().clamp(READ_BYTES_MIN, READ_BYTES_MAX)];
                let count = self.socket.read(records)?;
                // The peer may close without `close_notify`. RESP and the bus have their own
                // framing, which detects truncation as it does without TLS.
                self.has_ended = count == 0;
                let filled = self.decrypt(&records[..count], buffer)?;
                self.is_drained = count < records.len() && !self.has_ended;
                io::Result::Ok(filled)
            })?;
        }
        Ok(filled)
    }

    /// Fills `buffer` with pending plaintext and then from `records`, and keeps the rest of them.
    fn decrypt(&mut self, mut records: &[u8], buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        self.is_drained = false;
        while filled < buffer.len() {
            match self.session.reader().read(&mut buffer[filled..]) {
                Ok(0) => {
                    self.has_ended = true;
                    break;
                }
                Ok(count) => {
                    filled += count;
                    if self.record_bytes[0] > 0 {
                        self.record_bytes = [0, self.record_bytes[0]];
                    }
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if records.is_empty() => break,
                Err(_) => {
                    self.record_bytes[0] += self.session.read_tls(&mut records)?;
                    let processed = self.session.process_new_packets();
                    // Handshake replies, data that waited for the handshake, or an alert.
                    let pushed = self.push();
                    processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
                    pushed?;
                }
            }
        }
        self.unread = records.to_vec();
        Ok(filled)
    }

    /// Encrypts the leading slices together, so that they share records and one system call.
    fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.push()?;
        if self.session.wants_write() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut room = WRITE_BYTES_MAX;
        let mut fit = |length: usize| {
            let taken = length.min(room);
            room -= taken;
            taken
        };
        let count = if let [only] = slices {
            self.session.writer().write(&only[..fit(only.len())])?
        } else {
            let parts: Vec<_> =
                slices.iter().map(|one| IoSlice::new(&one[..fit(one.len())])).collect();
            self.session.writer().write_vectored(&parts)?
        };
        self.written_bytes = count;
        self.push()?;
        Ok(count)
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Local(socket) => socket.read(buffer),
            Self::Secured(secured) => secured.read(buffer),
            Self::Threaded(channel) => channel.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Local(socket) => socket.write(bytes),
            Self::Secured(secured) => secured.write(&[IoSlice::new(bytes)]),
            Self::Threaded(channel) => channel.write(&[IoSlice::new(bytes)]),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            // `sendmsg` skips the file layer that `writev` goes through.
            Self::Plain(socket) => {
                socket2::SockRef::from(&*socket).send_vectored_with_flags(slices, NO_SIGNAL)
            }
            Self::Local(socket) => socket.write_vectored(slices),
            Self::Secured(secured) => secured.write(slices),
            Self::Threaded(channel) => channel.write(slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.push()
    }
}

impl Source for Socket {
    fn register(&mut self, registry: &Registry, token: Token, on: Interest) -> io::Result<()> {
        self.source().map_or(Ok(()), |source| source.register(registry, token, on))
    }

    fn reregister(&mut self, registry: &Registry, token: Token, on: Interest) -> io::Result<()> {
        self.source().map_or(Ok(()), |source| source.reregister(registry, token, on))
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.source().map_or(Ok(()), |source| source.deregister(registry))
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Self::Plain(socket) => socket.as_raw_fd(),
            Self::Local(socket) => socket.as_raw_fd(),
            Self::Secured(secured) => secured.socket.as_raw_fd(),
            Self::Threaded(channel) => channel.fd,
        }
    }
}

fn no_address() -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Starts a non-blocking connect to `address`, bound to `source` if possible.
pub(crate) fn connect_from(address: SocketAddr, source: Option<IpAddr>) -> io::Result<TcpStream> {
    // A source that cannot reach the peer is worse than the kernel's choice.
    let source = source.filter(|ip| {
        ip.is_ipv4() == address.is_ipv4() && ip.is_loopback() == address.ip().is_loopback()
    });
    let Some(source) = source else { return TcpStream::connect(address) };
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(source, 0).into())?;
    match socket.connect(&address.into()) {
        Ok(()) => {}
        Err(error)
            if error.raw_os_error() == Some(rustix::io::Errno::INPROGRESS.raw_os_error()) => {}
        Err(error) => return Err(error),
    }
    Ok(TcpStream::from_std(socket.into()))
}

impl From<TcpStream> for Socket {
    fn from(socket: TcpStream) -> Self {
        Self::Plain(socket)
    }
}

/// Writes what the kernel takes.
pub(crate) fn write_some(socket: &mut Socket, output: &mut Vec<u8>) -> io::Result<()> {
    while !output.is_empty() {
        match socket.write(output) {
            Ok(written) => drop(output.drain(..written)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    socket.push()
}
