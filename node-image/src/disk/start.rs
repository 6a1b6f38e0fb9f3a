//! Starts the disk thread and the writer of nodes.conf.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use super::nodes_conf::{self, ToNodesConf};
use super::{ToDisk, fence_path, mark_path, path_in_dir, status, thread};
use crate::base::log_index::LogIndex;
use crate::base::stats::Gauge;
use crate::base::stats::disk_status::DiskStatus;
use crate::config::{Config, Name, cpu_affinity};
use crate::messages::bus::ToBus;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore, mailbox};

/// Starts both, and the thread that measures free space. Returns the writer's mailbox.
pub(crate) fn start_all(
    shared: &Arc<Shared>,
    mailbox: (Outbox<ToDisk>, Receiver<ToDisk>),
    core: &Outbox<ToCore>,
    bus: &Outbox<ToBus>,
) -> io::Result<Outbox<ToNodesConf>> {
    let config = shared.config.load_full();
    let conf_writer = start_nodes_conf_with(&config, bus.clone(), Arc::clone(&shared.stats.disk))?;
    status::start(shared)?;
    let waiting_bytes = Arc::clone(&shared.stats.aof_waiting_bytes);
    let outputs = (waiting_bytes, Arc::clone(&shared.log_index));
    start_with(&config, mailbox, core.clone(), bus.clone(), conf_writer.clone(), outputs)?;
    Ok(conf_writer)
}

/// Starts the writer of nodes.conf, when this is a node of a cluster.
pub(crate) fn start_nodes_conf_with(
    config: &Config,
    bus: Outbox<ToBus>,
    status: Arc<DiskStatus>,
) -> io::Result<Outbox<ToNodesConf>> {
    let (to_nodes_conf, mailbox) = mailbox(None);
    if config.cluster_enabled() {
        let path = path_in_dir(config, config.text(Name::ClusterConfigFile));
        nodes_conf::start_with(path, mailbox, bus, status)?;
    }
    Ok(to_nodes_conf)
}

/// Starts the disk thread on both ends of its mailbox.
pub(crate) fn start_with(
    config: &Arc<Config>,
    (own, inbox): (Outbox<ToDisk>, Receiver<ToDisk>),
    core: Outbox<ToCore>,
    bus: Outbox<ToBus>,
    conf_writer: Outbox<ToNodesConf>,
    (waiting_bytes, index): (Arc<Gauge>, Arc<LogIndex>),
) -> io::Result<()> {
    let config = Arc::clone(config);
    let setup = thread::Setup {
        mark: mark_path(&config),
        fence: fence_path(&config),
        core,
        bus,
        keeper: conf_writer,
        own,
        background: thread::start_background(Arc::clone(&config))?,
        waiting_bytes,
    };
    let run = move || {
        cpu_affinity::bind(&config, Name::BioCpulist);
        thread::run_with(setup, index, &inbox);
    };
    std::thread::Builder::new().name("disk".into()).spawn(run).map(drop)
}
