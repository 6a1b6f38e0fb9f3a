//! Connections to the nodes' control ports.
//!
//! There is one connection per pod incarnation. It is kept between reconciles, so that observing an
//! idle cluster costs one round trip per node. Every exchange has a deadline of one second.
//!
//! The fencing token is sent before each command that changes something. A node refuses an operator
//! whose token is lower than one that it has seen. A broken connection wakes its cluster's task, so
//! that a dead process is noticed when its sockets close, long before the kubelet reports it.

mod connection;

use connection::Connection;
pub(crate) use connection::exchange;

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use redis::{Cmd, Value};
use tokio::sync::mpsc::UnboundedSender;

use crate::runtime::cache::ClusterKey;
use crate::runtime::sweeps::Sweeps;

/// Longest time that one exchange with a node takes, connecting included.
pub(crate) const DEADLINE: Duration = Duration::from_secs(1);

/// The user that the control port knows.
pub(crate) const CONTROL_USER: &str = "holdfast";

/// A connection that nobody has used for this long belongs to a pod that is gone.
const IDLE_MAX: Duration = Duration::from_mins(3);

/// A connection that breaks sooner than this triggers no reconcile: the node is refusing us.
const WAKE_AGE_MIN: Duration = Duration::from_secs(1);

/// Where a node's control port is, and which incarnation is meant.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    /// Cluster of the pod.
    pub cluster: ClusterKey,
    /// Uid of the pod.
    pub pod_uid: String,
    /// Address of the pod.
    pub address: IpAddr,
    /// Its control port.
    pub port: u16,
}

impl Endpoint {
    fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }
}

/// Why an exchange with a node failed.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub(crate) enum LinkError {
    /// Nothing came back in time. Whether the command was carried out is not known.
    #[error("no reply from {0} within 1 second")]
    Deadline(SocketAddr),
    /// The connection could not be made, or it broke.
    #[error("failed to communicate with {address}: {reason}")]
    Broken {
        /// The node's address.
        address: SocketAddr,
        /// What the connection said.
        reason: String,
    },
    /// The node answered with an error.
    #[error("{address} refused {command}: {reason}")]
    Refused {
        /// The node's address.
        address: SocketAddr,
        /// The command and subcommand, without secrets.
        command: String,
        /// The node's error message.
        reason: String,
    },
    /// An unexpected node is at this address. The command was not sent.
    #[error("{address} is not the expected node: {reason}")]
    OtherNode {
        /// The node's address.
        address: SocketAddr,
        /// Who was expected, and who answered.
        reason: String,
    },
    /// The node has seen the token of a later operator.
    #[error("{address} has seen a newer operator leader: {reason}")]
    Fenced {
        /// The node's address.
        address: SocketAddr,
        /// The node's error message.
        reason: String,
    },
}

struct Link {
    connection: Connection,
    used: Instant,
    password: String,
}

/// All connections of this operator.
pub(crate) struct Links {
    open: Mutex<HashMap<Endpoint, Link>>,
    sweeps: Sweeps,
    broken: UnboundedSender<ClusterKey>,
}

impl Links {
    /// No connections yet. The cluster of a connection that breaks is sent to `broken`.
    pub(crate) fn new(broken: UnboundedSender<ClusterKey>) -> Self {
        Self { open: Mutex::new(HashMap::new()), sweeps: Sweeps::default(), broken }
    }

    /// Sends a command that changes nothing, and gives the reply.
    pub(crate) async fn ask(
        &self,
        at: &Endpoint,
        password: &str,
        cmd: &Cmd,
    ) -> Result<Value, LinkError> {
        let ask = async {
            if let Some(kept) = self.kept(at, password) {
                match send(&kept, at, cmd).await {
                    // The pod may have a new container, at the same address.
                    Err(LinkError::Broken { .. }) => self.drop_link(at),
                    other => return other,
                }
            }
            let fresh = self.connect(at, password).await?;
            send(&fresh, at, cmd).await
        };
        self.in_time(at, ask).await
    }

    /// Sends a command under the fencing token, if the node with this id answers there, and gives
    /// the reply. An error other than [`LinkError::Refused`] leaves open whether it was done.
    ///
    /// With a boot ID, only that process of the node gets the command. A later one may have less
    /// data than the one for which the command was planned.
    pub(crate) async fn send_to_process(
        &self,
        at: &Endpoint,
        password: &str,
        token: u64,
        (node_id, boot_id): (&str, Option<&str>),
        cmd: &Cmd,
    ) -> Result<Value, LinkError> {
        let command = async {
            let kept = match self.kept(at, password) {
                Some(kept) => match fence_and_identify(&kept, at, token, node_id).await {
                    Ok(()) => Some(kept),
                    Err(LinkError::Broken { .. }) => {
                        self.drop_link(at);
                        None
                    }
                    Err(e) => return Err(e),
                },
                None => None,
            };
            let connection = match kept {
                Some(kept) => kept,
                None => {
                    let fresh = self.connect(at, password).await?;
                    fence_and_identify(&fresh, at, token, node_id).await?;
                    fresh
                }
            };
            if let Some(boot_id) = boot_id {
                check_boot_id(&connection, at, boot_id).await?;
            }
            send(&connection, at, cmd).await
        };
        self.in_time(at, command).await
    }

    /// Sends a command on each open connection of a cluster, and ignores the replies.
    pub(crate) async fn notify_all(&self, cluster: &ClusterKey, cmd: &Cmd) {
        let of_cluster = |(at, link): (&Endpoint, &Link)| {
            (at.cluster == *cluster).then(|| (at.clone(), link.connection.clone()))
        };
        let open: Vec<_> = self.lock().iter().filter_map(of_cluster).collect();
        let sent = open.iter().map(|(at, connection)| self.in_time(at, send(connection, at, cmd)));
        futures::future::join_all(sent).await;
    }

    async fn in_time(
        &self,
        at: &Endpoint,
        work: impl Future<Output = Result<Value, LinkError>>,
    ) -> Result<Value, LinkError> {
        let result = match tokio::time::timeout(DEADLINE, work).await {
            Ok(result) => result,
            Err(_) => Err(LinkError::Deadline(at.socket())),
        };
        if matches!(result, Err(LinkError::Deadline(_) | LinkError::Broken { .. })) {
            self.drop_link(at);
        }
        result
    }

    fn drop_link(&self, at: &Endpoint) {
        self.lock().remove(at);
    }

    fn kept(&self, at: &Endpoint, password: &str) -> Option<Connection> {
        let mut open = self.lock();
        let link = open.get_mut(at).filter(|link| link.password == password)?;
        link.used = Instant::now();
        Some(link.connection.clone())
    }

    async fn connect(&self, at: &Endpoint, password: &str) -> Result<Connection, LinkError> {
        let address = at.socket();
        let broken = |e: redis::RedisError| LinkError::Broken { address, reason: e.to_string() };
        let (cluster, news) = (at.cluster.clone(), self.broken.clone());
        let made = Instant::now();
        let when_over = move || {
            if made.elapsed() >= WAKE_AGE_MIN {
                // Nobody listens only when the operator ends.
                let _ = news.send(cluster);
            }
        };
        let login = [CONTROL_USER, password];
        let connection = Connection::open(address, &login, when_over).await.map_err(broken)?;
        let now = Instant::now();
        let mut open = self.lock();
        if self.sweeps.is_due(now) {
            open.retain(|_, link| now.duration_since(link.used) < IDLE_MAX);
        }
        let password = password.to_owned();
        let link = Link { connection: connection.clone(), used: now, password };
        open.insert(at.clone(), link);
        Ok(connection)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Endpoint, Link>> {
        // The map is always consistent, so a poisoned lock is harmless.
        self.open.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Sends the fencing token and checks the node's ID. Both are done for every command, because a
/// cached result could belong to a connection that has since broken.
async fn fence_and_identify(
    connection: &Connection,
    at: &Endpoint,
    token: u64,
    node_id: &str,
) -> Result<(), LinkError> {
    let mut fence = redis::cmd("HOLDFAST");
    fence.arg("FENCE").arg(token);
    send(connection, at, &fence).await?;
    let mut who = redis::cmd("CLUSTER");
    who.arg("MYID");
    match send(connection, at, &who).await? {
        Value::BulkString(id) if id == node_id.as_bytes() => Ok(()),
        Value::SimpleString(id) if id == node_id => Ok(()),
        other => {
            let reason = format!("expected node {node_id}, found {other:?}");
            Err(LinkError::OtherNode { address: at.socket(), reason })
        }
    }
}

async fn check_boot_id(
    connection: &Connection,
    at: &Endpoint,
    expected: &str,
) -> Result<(), LinkError> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct State {
        boot_id: String,
    }
    if connection.boot_id.get().is_none()
        && let Value::BulkString(text) =
            send(connection, at, redis::cmd("HOLDFAST").arg("STATE")).await?
        && let Ok(State { boot_id }) = serde_json::from_slice(&text)
    {
        connection.boot_id.get_or_init(|| boot_id);
    }
    if connection.boot_id.get().is_some_and(|found| found == expected) {
        return Ok(());
    }
    let reason = "it has restarted since the command was planned".to_owned();
    Err(LinkError::OtherNode { address: at.socket(), reason })
}

async fn send(connection: &Connection, at: &Endpoint, cmd: &Cmd) -> Result<Value, LinkError> {
    let address = at.socket();
    connection.ask(cmd).await.map_err(|e| {
        if e.is_io_error() || e.is_connection_dropped() || e.is_timeout() {
            LinkError::Broken { address, reason: e.to_string() }
        } else if e.code() == Some("FENCED") {
            LinkError::Fenced { address, reason: e.detail().unwrap_or_default().to_owned() }
        } else {
            let code = e.code().unwrap_or_default();
            let reason = format!("{code} {}", e.detail().unwrap_or_default()).trim().to_owned();
            LinkError::Refused { address, command: command_name(cmd), reason }
        }
    })
}

/// The command's name and subcommand, for logs; arguments may be long and are left out.
fn command_name(cmd: &Cmd) -> String {
    let args = cmd.args_iter().take(2).filter_map(|arg| match arg {
        redis::Arg::Simple(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => None,
    });
    args.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
