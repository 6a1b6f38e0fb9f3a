//! Finds the nodes of the agent's own cluster, and logs in to them as they do to each other.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_node::config::Config;
use holdfast_node::config::secrets::peer_password;
use holdfast_wire::backup_agent::Settings;
use holdfast_wire::log_mark::Position;

use super::topology::{self, Shard, host_of};
use super::{Connection, Tls, read_password, text};
use crate::error::{Reason, Result, lock};
use crate::meter::now_ms;

/// A silent node must not hide a failover for long.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How many nodes are asked for the topology, because one may be cut off from the others.
const VIEWS: usize = 2;
pub(crate) const NOT_SERVING: &str = "the primary is not serving";

pub(crate) struct Nodes {
    settings: Settings,
    /// The addresses to try, best first.
    seeds: Mutex<Vec<String>>,
    viewers: Mutex<Vec<Connection>>,
}

impl Connection {
    pub(crate) fn position(&mut self) -> Result<Position> {
        self.send(&["HOLDFAST", "POSITION"])?;
        self.json_reply()
    }

    /// `container` is CLUSTER or HOLDFAST.
    pub(crate) fn shards(&mut self, container: &str) -> Result<Vec<Shard>> {
        let lines = text(&self.call(&[container, "NODES"])?);
        topology::parse(&lines, host_of(&self.address))
            .ok_or_else(|| self.error("invalid node list"))
    }
}

impl Nodes {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { settings: settings.clone(), seeds: Mutex::default(), viewers: Mutex::default() }
    }

    pub(crate) fn set_seeds(&self, seeds: &[String]) {
        seeds.clone_into(&mut lock(&self.seeds));
    }

    fn tls(&self) -> Result<Option<Tls>> {
        let Some(directory) = &self.settings.tls_dir else { return Ok(None) };
        let mut args = vec!["--tls-replication".to_owned(), "yes".to_owned()];
        for (kind, file) in [("cert", "tls.crt"), ("key", "tls.key"), ("ca-cert", "ca.crt")] {
            args.extend([format!("--tls-{kind}-file"), format!("{directory}/{file}")]);
        }
        let (config, tls) =
            (holdfast_node::cli::read_config(&args), holdfast_node::net::tls::Tls::default());
        let config = config.map_err(|error| Reason::InvalidSettings.error(error))?;
        tls.apply(&config).map_err(|error| Reason::InvalidSettings.error(error))?;
        Ok(tls.contexts().map(|contexts| Tls { config: Arc::clone(&contexts.client), name: None }))
    }

    pub(crate) fn connect(&self, address: &str) -> Result<(Connection, Position)> {
        let mut node = Connection::open(address, self.tls()?, TIMEOUT, Reason::ClusterUnavailable)?;
        let mut config = Config::default();
        config.peer_secret = Some(read_password(&self.settings.password_file)?);
        // The address may now be another cluster's, so a refusal is not final.
        node.call(&["AUTH", "default", &peer_password(&config, now_ms()).unwrap_or_default()])
            .map_err(|error| Reason::ClusterUnavailable.error(error))?;
        let position = node.position()?;
        if position.cluster_id != self.settings.cluster_id {
            return Err(node.error("the node belongs to another cluster"));
        }
        Ok((node, position))
    }

    pub(crate) fn primary(&self, shard: &Shard) -> Result<(Connection, Position)> {
        let (node, position) = self.connect(&shard.primary)?;
        if position.is_serving { Ok((node, position)) } else { Err(node.error(NOT_SERVING)) }
    }

    /// In standalone mode, a replica's client port would lead to its primary.
    pub(crate) fn replica(
        &self,
        address: &str,
        primary: &Position,
    ) -> Result<(Connection, Position)> {
        let has_tls = self.settings.tls_dir.is_some();
        match primary.read_ports.map(|(plain, tls)| if has_tls { tls } else { plain }) {
            Some(port @ 1..) => self.connect(&format!("{}:{port}", host_of(address))),
            _ => self.connect(address),
        }
    }

    /// The newest topology that some nodes report.
    pub(crate) fn shards(&self) -> Result<Vec<Shard>> {
        let (mut viewers, mut views) = (lock(&self.viewers), Vec::new());
        let mut ask = |node: &mut Connection| {
            let shards = node.shards("HOLDFAST")?;
            if shards.iter().all(|shard| shard.slots.is_empty()) {
                return Err(node.error("the node knows no serving primary"));
            }
            views.push(shards);
            Ok(())
        };
        let put_last = |address: &str| lock(&self.seeds).sort_by_key(|seed| seed == address);
        viewers.retain_mut(|node| ask(node).inspect_err(|_| put_last(&node.address)).is_ok());
        let (seeds, mut failure) = (lock(&self.seeds).clone(), None);
        for seed in seeds.iter().chain([&self.settings.seed]) {
            let may_stop = failure.is_some() || *seed == self.settings.seed;
            if viewers.len() >= VIEWS || may_stop && !viewers.is_empty() {
                break;
            }
            if viewers.iter().all(|node| node.address != *seed) {
                match self.connect(seed).and_then(|(mut node, _)| ask(&mut node).map(|()| node)) {
                    Ok(node) => viewers.push(node),
                    Err(error) => {
                        put_last(seed);
                        failure.get_or_insert(error);
                    }
                }
            }
        }
        let newest = views
            .into_iter()
            .max_by_key(|view| (view.iter().map(|one| one.epoch).max(), view.len()));
        let newest = newest.ok_or_else(|| {
            failure.unwrap_or(Reason::ClusterUnavailable.error("no node answers"))
        })?;
        if seeds.is_empty() {
            let all = newest.iter().flat_map(|shard| shard.replicas.iter().chain([&shard.primary]));
            lock(&self.seeds).extend(all.cloned());
        }
        Ok(newest)
    }
}
