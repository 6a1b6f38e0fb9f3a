//! A client that finds the port, the password and the node by itself, and repeats no request.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use holdfast_testkit::text;
use holdfast_wire::resp::request::encode;
use holdfast_wire::resp::{self, Value};
use rustls::{ClientConnection, StreamOwned};
use socket2::{Domain, Socket, Type};

use crate::access::Access;
use crate::cluster::{Cluster, NAME, Pod, Role};
use crate::platform::{PASSWORD_SECRETS, Platform};
use crate::random::Random;

/// Each port, and whether it has TLS.
const CLIENT_PORTS: [(u16, bool); 2] = [(6380, true), (6379, false)];
/// In standalone mode, a replica relays the connections to its other ports.
const READ_PORTS: [(u16, bool); 2] = [(6382, false), (6383, true)];
const SENTINEL_PORT: u16 = 26379;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than a gateway holds a request.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) type Command = Vec<String>;

pub(crate) fn command(line: impl AsRef<str>) -> Command {
    line.as_ref().split(' ').map(str::to_owned).collect()
}

/// Closing it resets the connection.
pub(crate) fn connect(
    platform: &Platform,
    ip: &str,
    port: u16,
    timeout: Duration,
) -> Option<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::new(platform.host.parse().unwrap(), 0).into()).unwrap();
    socket.set_tcp_nodelay(true).unwrap();
    socket.set_read_timeout(Some(timeout)).unwrap();
    socket.set_write_timeout(Some(timeout)).unwrap();
    // Otherwise the kernel could deliver an abandoned request in a later episode.
    socket.set_linger(Some(Duration::ZERO)).unwrap();
    let address = SocketAddr::new(ip.parse().ok()?, port);
    socket.connect_timeout(&address.into(), Duration::from_millis(300)).ok()?;
    Some(socket.into())
}

trait Transport: Read + Write + Send {}
impl<T: Read + Write + Send> Transport for T {}

pub(crate) struct Connection(resp::Client<Box<dyn Transport>>);

impl Connection {
    /// To this very node, with all permissions.
    pub(crate) fn direct(platform: &Platform, ip: &str) -> Option<Self> {
        let mut ports = READ_PORTS.into_iter().chain(CLIENT_PORTS);
        let open = |port| Self::open(platform, ip, port, &["default"], TIMEOUT);
        let mut connection = ports.find_map(open)?;
        connection.call(&[command("READONLY")]).ok()?;
        Some(connection)
    }

    /// To a gateway or a node, which may relay it, with all permissions.
    pub(crate) fn to_clients_port(platform: &Platform, ip: &str, has_tls: bool) -> Option<Self> {
        Self::open(platform, ip, CLIENT_PORTS[usize::from(!has_tls)], &["default"], TIMEOUT)
    }

    pub(crate) fn to_sentinel(platform: &Platform, ip: &str, has_tls: bool) -> Option<Self> {
        Self::open(platform, ip, (SENTINEL_PORT, has_tls), &["default"], TIMEOUT)
    }

    /// To a node or a gateway, as an application's user if there is one.
    pub(crate) fn as_application(platform: &Platform, pod: &Pod) -> Option<Self> {
        let timeout = if pod.role == Role::Gateway { GATEWAY_TIMEOUT } else { TIMEOUT };
        let open = |port| Self::open(platform, &pod.ip, port, &["app", "default"], timeout);
        CLIENT_PORTS.into_iter().find_map(open)
    }

    pub(crate) fn select(&mut self, database: u8) -> Option<()> {
        (self.text(&format!("SELECT {database}")) == "OK").then_some(())
    }

    /// Runs one command, or several as a transaction. Returns the first error, or the last reply.
    pub(crate) fn call(&mut self, commands: &[Command]) -> io::Result<Value> {
        if commands.len() == 1 {
            self.send(commands)?;
            return self.receive();
        }
        if let error @ Value::Error(_) = self.call(&[command("MULTI")])? {
            return Ok(error);
        }
        self.send(&[commands, &[command("EXEC")]].concat())?;
        let replies = (0..=commands.len()).map(|_| self.receive());
        let mut replies = replies.collect::<io::Result<Vec<_>>>()?;
        let error = replies.iter().position(|reply| matches!(reply, Value::Error(_)));
        Ok(replies.swap_remove(error.unwrap_or(commands.len())))
    }

    pub(crate) fn text(&mut self, line: &str) -> String {
        self.call(&[command(line)]).map_or_default(|reply| text(&reply))
    }

    pub(crate) fn send(&mut self, commands: &[Command]) -> io::Result<()> {
        self.0.send(&commands.iter().map(|it| encode(it)).collect::<Vec<_>>().concat())
    }

    pub(crate) fn receive(&mut self) -> io::Result<Value> {
        self.0.receive()
    }

    fn open(
        platform: &Platform,
        ip: &str,
        port: (u16, bool),
        users: &[&str],
        timeout: Duration,
    ) -> Option<Self> {
        let mut transport: Box<dyn Transport> = Box::new(connect(platform, ip, port.0, timeout)?);
        if port.1 {
            let session = ClientConnection::new(platform.tls.clone(), NAME.try_into().unwrap());
            transport = Box::new(StreamOwned::new(session.unwrap(), transport));
        }
        let mut connection = Self(resp::Client::new(transport, 16 << 10));
        for (user, secret) in users.iter().flat_map(|it| PASSWORD_SECRETS.map(|name| (it, name))) {
            let reply = connection.call(&[command(format!("AUTH {user} soak-{secret}"))]).ok()?;
            if text(&reply) == "OK" {
                return Some(connection);
            }
        }
        None
    }
}

pub(crate) enum Failure {
    NotSent,
    /// An error reply.
    Refused(String),
    /// The request may have been executed.
    NoReply,
}

impl Failure {
    fn of_gateway(error: String) -> Self {
        match error.split(' ').next() {
            Some("UNKNOWN") => Self::NoReply,
            // No plain client expects these, so they must not pass for refusals.
            Some("MOVED" | "ASK") => Self::Refused(format!("a gateway's {error}")),
            _ => Self::Refused(error),
        }
    }
}

pub(crate) struct Client<'a> {
    cluster: &'a Cluster<'a>,
    pub(crate) random: Random,
    pub(crate) connection: Option<Connection>,
    /// The host of the last redirect.
    redirect: Option<String>,
    access: Access,
    /// The pod of the last connection, if that is a gateway.
    pub(crate) gateway: Option<Pod>,
    /// A gateway that has closed the connection.
    pub(crate) closed_by: Option<Pod>,
}

impl<'a> Client<'a> {
    pub(crate) fn new(cluster: &'a Cluster<'a>, seed: u64) -> Self {
        Self::with(cluster, seed, Access::default())
    }

    pub(crate) fn with(cluster: &'a Cluster<'a>, seed: u64, access: Access) -> Self {
        let random = Random::new(seed);
        let (connection, redirect, gateway, closed_by) = (None, None, None, None);
        Self { cluster, random, connection, redirect, access, gateway, closed_by }
    }

    /// After a failure, the next call follows the redirect or tries another node.
    pub(crate) fn call(&mut self, commands: &[Command]) -> Result<Value, Failure> {
        let connection = self.connection.take().or_else(|| self.connect());
        let mut connection = connection.ok_or(Failure::NotSent)?;
        let reply = connection.call(commands).map_err(|error| {
            use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
            if !matches!(error.kind(), Interrupted | TimedOut | WouldBlock) {
                self.closed_by = self.gateway.take();
            }
            Failure::NoReply
        })?;
        if let Value::Error(error) = reply {
            let error = String::from_utf8_lossy(&error).into_owned();
            if self.gateway.is_some() {
                self.connection = Some(connection);
                return Err(Failure::of_gateway(error));
            }
            let host = error.strip_prefix("MOVED ").and_then(|it| it.split([' ', ':']).nth(1));
            self.redirect = host.map(str::to_owned);
            return Err(Failure::Refused(error));
        }
        self.connection = Some(connection);
        Ok(reply)
    }

    fn connect(&mut self) -> Option<Connection> {
        let mut pods = self.cluster.pods();
        let is_gateway = |pod: &Pod| pod.role == Role::Gateway && !pod.is_terminating;
        let uses_gateway = self.access.uses_gateway && pods.iter().any(is_gateway);
        pods.retain(|pod| if uses_gateway { is_gateway(pod) } else { pod.has_data() });
        if let Some(host) = self.redirect.take().filter(|_| !uses_gateway) {
            pods.retain(|pod| pod.ip == host || host.split('.').next() == Some(&pod.name));
        }
        let pod = pods.get(self.random.below(pods.len().max(1)))?;
        self.gateway = uses_gateway.then(|| pod.clone());
        let mut connection = Connection::as_application(self.cluster.platform, pod)?;
        if self.access.database != 0 {
            connection.select(self.access.database)?;
        }
        Some(connection)
    }
}
