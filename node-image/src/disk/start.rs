//! Starts the disk thread and the writer of nodes.conf.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use super::nodes_conf::{self, ToNodesConf};
use super::{ToDisk, fence_path, mark_path, path_in_dir, status, thread};
use crate::config::{Name, cpu_affinity};
use crate::messages::bus::ToBus;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore, mailbox};

/// Starts both, and the thread that measures free space. Returns the writer's mailbox.
pub(crate) fn start_all(
    shared: &Arc<Shared>,
    (own, inbox): (Outbox<ToDisk>, Receiver<ToDisk>),
    core: &Outbox<ToCore>,
    bus: &Outbox<ToBus>,
) -> io::Result<Outbox<ToNodesConf>> {
    let config = shared.config.load_full();
    let (conf_writer, conf_inbox) = mailbox(None);
    if config.cluster_enabled() {
        let path = path_in_dir(&config, config.text(Name::ClusterConfigFile));
        nodes_conf::start(path, conf_inbox, bus.clone(), Arc::clone(&shared.stats.disk))?;
    }
    status::start(shared)?;
    let setup = thread::Setup {
        mark: mark_path(&config),
        fence: fence_path(&config),
        core: core.clone(),
        bus: bus.clone(),
        conf_writer: conf_writer.clone(),
        own,
        background: thread::start_background(Arc::clone(&config))?,
        waiting_bytes: Arc::clone(&shared.stats.aof_waiting_bytes),
    };
    let index = Arc::clone(&shared.log_index);
    std::thread::Builder::new().name("disk".into()).spawn(move || {
        cpu_affinity::bind(&config, Name::BioCpulist);
        thread::run(setup, index, &inbox);
    })?;
    Ok(conf_writer)
}
