//! Finds the primaries of a standalone, Sentinel or cluster source, and logs in to its servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::slot::SlotSet;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde::{Deserialize, Serialize};

use super::source::{Info, Primary, TIMEOUT};
use crate::error::{Reason, Result};
use crate::net::topology::{Member, Shard, host_of, members, split_address, unserved};
use crate::net::{Connection, Sockets, Tls, read_password, text};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster node or a Sentinel that can stand in for the job's address.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Peer {
    /// A node's ID, because its address can pass to another cluster. Empty for a Sentinel.
    id: String,
    address: String,
    hostname: String,
}

pub(crate) struct Source<'a> {
    pub(super) job: &'a ImportJob,
    pub(super) peers: Vec<Peer>,
    sockets: &'a Sockets,
    sentinel: Option<Connection>,
    pub(super) is_cluster: bool,
    turns: usize,
    timeout: Duration,
}

fn tls_config(job: &ImportJob) -> std::result::Result<ClientConfig, Box<dyn std::error::Error>> {
    let read = |file: &str| std::fs::read(format!("{}/{file}", job.tls_dir.as_ref()?)).ok();
    let mut roots = RootCertStore::empty();
    match read("ca.crt") {
        Some(pem) => roots = holdfast_pki::roots_from_pem(&pem)?,
        None => {
            roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec());
        }
    }
    let builder = holdfast_pki::client(roots)?;
    let Some((chain, key)) = read("tls.crt").zip(read("tls.key")) else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = CertificateDer::pem_slice_iter(&chain).collect::<std::result::Result<_, _>>()?;
    Ok(builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&key)?)?)
}

fn members_of(node: &mut Connection) -> Result<Vec<Member>> {
    let lines = text(&node.call(&["CLUSTER", "NODES"])?);
    Ok(members(&lines, host_of(&node.address)))
}

/// The addresses in the reply to SENTINEL REPLICAS or SENTINEL SENTINELS.
fn listed_by(sentinel: &mut Connection, kind: &str, name: &str) -> Result<Vec<String>> {
    let reply = sentinel.call(&["SENTINEL", kind, name])?;
    let addresses = reply.as_array().unwrap_or_default().iter().filter_map(|entry| {
        let pairs = entry.as_array()?.as_chunks().0.iter();
        let fields: BTreeMap<_, _> = pairs.map(|[name, value]| (text(name), text(value))).collect();
        // The import's own link announces no port, and Sentinel cannot promote it.
        let port = fields.get("port").filter(|port| *port != "0")?;
        Some(format!("{}:{port}", fields.get("ip")?))
    });
    Ok(addresses.collect())
}

impl<'a> Source<'a> {
    pub(crate) fn new(job: &'a ImportJob, peers: Vec<Peer>, sockets: &'a Sockets) -> Self {
        Self { job, peers, sockets, sentinel: None, is_cluster: false, turns: 0, timeout: TIMEOUT }
    }

    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Connects, and completes the TLS handshake for `name`.
    fn open(&self, address: &str, name: &str) -> Result<Connection> {
        let config = self.job.tls.then(|| tls_config(self.job)).transpose();
        let config = config
            .map_err(|error| Reason::InvalidSettings.error(format!("tls.secretName: {error}")))?;
        let name = self.job.server_name.clone().or(Some(name.to_owned()));
        let tls = config.map(|config| Tls { config: Arc::new(config), name });
        let timeout = CONNECT_TIMEOUT.min(self.timeout);
        let mut server = Connection::open(address, tls, timeout, Reason::SourceUnavailable)?;
        self.sockets.add(&server);
        server.write(&[]).map(|()| server)
    }

    /// Certificates rarely list IP addresses. They name the announced host, or that of the job.
    fn reach(&self, address: &str) -> Result<Connection> {
        let is_ip = host_of(address).parse::<IpAddr>().is_ok();
        let name = host_of(if is_ip { &self.job.address } else { address });
        let peer = self.peers.iter().find(|one| one.address == address && !one.hostname.is_empty());
        let Some((Peer { hostname, .. }, (_, port))) = peer.zip(split_address(address)) else {
            return self.open(address, name);
        };
        self.open(address, hostname).or_else(|first| {
            let by_name = |_| self.open(&format!("{hostname}:{port}"), hostname);
            self.open(address, name).or_else(by_name).map_err(|_| first)
        })
    }

    fn log_in(&self, address: &str, user: Option<&str>, file: Option<&str>) -> Result<Connection> {
        let mut server = self.reach(address)?;
        if user.is_some() || file.is_some() {
            let password = file.map(read_password).transpose()?.unwrap_or_default();
            server
                .call(&["AUTH"].into_iter().chain(user).chain([&*password]).collect::<Vec<_>>())?;
        }
        server.set_timeout(self.timeout)?;
        Ok(server)
    }

    pub(crate) fn connect(&self, address: &str) -> Result<Connection> {
        self.log_in(address, self.job.username.as_deref(), self.job.password_file.as_deref())
    }

    /// Asks the last Sentinel that answered, or else each known one. `None` if the job has none.
    fn ask_sentinel<T>(
        &mut self,
        ask: impl Fn(&mut Connection, &str) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(name) = &self.job.sentinel_name else { return Ok(None) };
        if let Some(Ok(answer)) = self.sentinel.as_mut().map(|sentinel| ask(sentinel, name)) {
            return Ok(Some(answer));
        }
        self.sentinel = None;
        let ask_at = |address: &str| -> Result<(T, Connection)> {
            let mut one = self.log_in(address, None, self.job.sentinel_password_file.as_deref())?;
            one.set_timeout(CONNECT_TIMEOUT)?;
            Ok((ask(&mut one, name)?, one))
        };
        let (answer, sentinel) = ask_at(&self.job.address).or_else(|error| {
            self.peers.iter().find_map(|peer| ask_at(&peer.address).ok()).ok_or(error)
        })?;
        self.sentinel = Some(sentinel);
        Ok(Some(answer))
    }

    pub(crate) fn first_address(&mut self) -> Result<String> {
        let found = self.ask_sentinel(|sentinel, name| {
            let reply = sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?;
            let Some([host, port]) = reply.as_array() else {
                return Reason::InvalidSettings
                    .fail(format!("Sentinel does not know {name:?}; correct sentinel.name"));
            };
            let mut sentinels = listed_by(sentinel, "SENTINELS", name).unwrap_or_default();
            sentinels.push(sentinel.address.clone());
            Ok((format!("{}:{}", text(host), text(port)), sentinels))
        })?;
        let Some((address, mut sentinels)) = found else { return Ok(self.job.address.clone()) };
        sentinels.sort();
        self.peers =
            sentinels.into_iter().map(|address| Peer { address, ..Peer::default() }).collect();
        Ok(address)
    }

    /// Those that have slots. Fails while the source is changing.
    pub(super) fn primaries(&mut self) -> Result<Vec<Primary>> {
        self.ask_any(Self::primaries_of)
    }

    /// Asks the job's address, or else a known node.
    fn ask_any<T>(&mut self, ask: impl Fn(&mut Self, Connection) -> Result<T>) -> Result<T> {
        let address = self.first_address()?;
        let found = self.connect(&address).and_then(|server| ask(self, server));
        found.or_else(|error| {
            let is_known = |peer: &Peer, node: &mut Connection| {
                members_of(node)
                    .is_ok_and(|all| all.iter().any(|one| one.is_own && one.id == peer.id))
            };
            let is_useful = |peer: &&Peer| !peer.id.is_empty() && peer.address != address;
            let node = self.peers.iter().filter(is_useful).find_map(|peer| {
                let mut node = self.connect(&peer.address).ok()?;
                is_known(peer, &mut node).then_some(node)
            });
            ask(self, node.ok_or(error)?)
        })
    }

    /// Adds the primaries that are missing, also those without slots, and names those that are
    /// outdated. An error leaves the others as they are.
    pub(super) fn discover(
        &mut self,
        known: &mut Vec<Primary>,
        outdated: &mut BTreeSet<String>,
    ) -> Result {
        // The nodes take turns, because one may be cut off from the others.
        self.turns = self.turns.wrapping_add(1);
        let turn = self.turns % known.len().max(1);
        let shards = match known.get_mut(turn).map(|one| &mut one.server) {
            Some(server) if self.is_cluster => {
                let shards = self.learn_peers(server).and_then(|()| server.shards("CLUSTER"));
                shards.inspect_err(|_| _ = outdated.insert(server.address.clone()))?
            }
            Some(server) => {
                if self.first_address()? != server.address {
                    outdated.insert(server.address.clone());
                }
                return Ok(());
            }
            None => self.ask_any(|source, mut server| {
                if source.learn_mode(&mut server)? {
                    return source.learn_peers(&mut server).and_then(|()| server.shards("CLUSTER"));
                }
                let (primary, slots) = (server.address, SlotSet::full());
                Ok(vec![Shard { primary, slots, ..Shard::default() }])
            })?,
        };
        let mut result = Ok(());
        for Shard { primary: address, id, slots, .. } in shards {
            if !known.iter().any(|one| one.server.address == address) {
                match self.connect(&address).and_then(|server| Primary::new(server, id, slots)) {
                    Ok(primary) => known.push(primary),
                    Err(error) => result = Err(error),
                }
            }
        }
        known.sort_by(|a, b| a.id.cmp(&b.id));
        result
    }

    /// True for a node of a cluster.
    fn learn_mode(&mut self, server: &mut Connection) -> Result<bool> {
        let info = Info::of(server)?;
        if !info.text("sentinel_masters").is_empty() {
            return Reason::InvalidSettings
                .fail(format!("{} is a Sentinel; set sentinel.name", server.address));
        }
        self.is_cluster = info.number("cluster_enabled") == 1;
        Ok(self.is_cluster)
    }

    fn primaries_of(&mut self, mut server: Connection) -> Result<Vec<Primary>> {
        if !self.learn_mode(&mut server)? {
            return Ok(vec![Primary::new(server, String::new(), SlotSet::full())?]);
        }
        let shards = server.shards("CLUSTER")?;
        if !unserved(&shards).is_empty() {
            return Err(server.error("some slots of the source have no serving primary"));
        }
        self.learn_peers(&mut server)?;
        let owners = shards.into_iter().filter(|shard| !shard.slots.is_empty());
        let mut primaries = owners
            .map(|shard| Primary::new(self.connect(&shard.primary)?, shard.id, shard.slots))
            .collect::<Result<Vec<_>>>()?;
        self.check(&mut primaries).map(|()| primaries)
    }

    /// Notes the host names of a cluster's nodes, which their certificates must have.
    pub(crate) fn learn_peers(&mut self, node: &mut Connection) -> Result {
        let peer = |Member { id, address, hostname, .. }| Peer { id, address, hostname };
        self.peers = members_of(node)?.into_iter().map(peer).collect();
        self.peers.sort();
        Ok(())
    }

    /// Fails unless each primary still is one, and has all keys of the same slots.
    pub(super) fn check(&mut self, primaries: &mut [Primary]) -> Result {
        for primary in primaries.iter_mut() {
            let is_same = if self.is_cluster {
                let own =
                    primary.server.shards("CLUSTER")?.into_iter().find(|one| one.id == primary.id);
                own.is_some_and(|own| own.slots == primary.slots && !own.has_open_slots)
            } else {
                self.first_address()? == primary.server.address
                    && primary.info()?.text("role") != "slave"
            };
            if !is_same {
                return Err(primary.server.error("the source has failed over or is resharding"));
            }
        }
        let node = primaries.first_mut().filter(|_| self.is_cluster);
        node.map_or(Ok(()), |node| self.learn_peers(&mut node.server))
    }

    /// Fails unless a new client would reach these primaries. An old connection can outlive the
    /// move of an endpoint, and then shows an idle server while another one takes the writes.
    pub(super) fn confirm(&mut self, primaries: &mut [Primary]) -> Result {
        let run_ids = |primaries: &mut [Primary]| -> Result<Vec<String>> {
            let owners = primaries.iter_mut().filter(|one| !one.slots.is_empty());
            owners.map(|one| Ok(one.info()?.text("run_id").to_owned())).collect()
        };
        if run_ids(&mut self.primaries()?)? == run_ids(primaries)? {
            return Ok(());
        }
        Reason::SourceUnavailable.fail(format!("{} now leads to another server", self.job.address))
    }

    /// Whether a Sentinel of Valkey 9 or later may watch this primary. One that the job does not
    /// name is taken to have the primary's version.
    pub(super) fn has_valkey_9_sentinel(&mut self, primary: &mut Primary) -> Result<bool> {
        let is_valkey_9 = |info: Info| info.number("valkey_version") >= 9;
        if let Some(info) = self.ask_sentinel(|sentinel, _| Info::of(sentinel))? {
            return Ok(is_valkey_9(info));
        }
        if self.is_cluster || !is_valkey_9(primary.info()?) {
            return Ok(false);
        }
        let clients = primary.server.call(&["CLIENT", "LIST", "TYPE", "pubsub"])?;
        Ok(text(&clients).contains(" name=sentinel-"))
    }

    /// The replicas that the cluster or Sentinel could promote, including those that are down.
    pub(super) fn candidates(&mut self, primary: &mut Primary) -> Result<Vec<String>> {
        if self.is_cluster {
            let own = members_of(&mut primary.server)?.into_iter();
            return Ok(own
                .filter(|one| one.primary == primary.id)
                .map(|one| one.address)
                .collect());
        }
        Ok(self.ask_sentinel(|one, name| listed_by(one, "REPLICAS", name))?.unwrap_or_default())
    }
}
