//! Released functions that the node does not call.

use std::io;
use std::sync::{Arc, mpsc::Receiver};

use crate::base::stats::Gauge;
use crate::commands::{Command, CommandError, Flags};
use crate::config::Config;
use crate::disk::start::{start_nodes_conf_with, start_with};
use crate::disk::{ToDisk, nodes_conf::ToNodesConf};
use crate::engine::acl::{Denied, User, explain};
use crate::engine::clients::pubsub::Publisher;
use crate::messages::{Outbox, ToCore, bus::ToBus, mailbox};

#[deprecated]
impl crate::engine::core::Core {
    pub fn deliver(&mut self, channel: &[u8], message: &[u8]) -> usize {
        self.deliver_from(Publisher::ThisNode, false, channel, message)
    }

    pub fn deliver_in_shard(&mut self, channel: &[u8], message: &[u8]) -> usize {
        self.deliver_from(Publisher::ThisNode, true, channel, message)
    }
}

#[deprecated]
impl User {
    pub fn reads_all_keys(&self, command: &Command, args: &[&[u8]]) -> bool {
        self.reads_all_keys_in(0, command, args)
    }
}

#[deprecated]
impl crate::engine::clients::Multi {
    pub fn writes(&self) -> bool {
        self.some_have & Flags::WRITE.0 != 0
    }
}

#[deprecated]
pub fn refusal(denied: Denied, command: &Command) -> CommandError {
    CommandError::text(format!("NOPERM {}", explain("this user", denied, command, &[])))
}

#[deprecated]
pub fn refusal_in_script(denied: Denied) -> CommandError {
    let reason = match denied {
        Denied::Database => "can't access this database",
        Denied::Command => "can't run this command or subcommand",
        Denied::Key(_) => {
            "can't access at least one of the keys mentioned in the command arguments"
        }
        Denied::Channel(_) => "can't publish to the channel mentioned in the command",
    };
    CommandError::text(format!("ERR The user executing the script {reason}"))
}

#[deprecated]
pub fn start_keeper(config: &Config, bus: Outbox<ToBus>) -> io::Result<Outbox<ToNodesConf>> {
    start_nodes_conf_with(config, bus, Arc::default())
}

#[deprecated]
pub fn start(
    config: &Arc<Config>,
    requests: Receiver<ToDisk>,
    core: Outbox<ToCore>,
    bus: Outbox<ToBus>,
    conf_writer: Outbox<ToNodesConf>,
    waiting_bytes: Arc<Gauge>,
) -> io::Result<()> {
    let (own, inbox) = mailbox(None);
    start_with(
        config,
        (own.clone(), inbox),
        core,
        bus,
        conf_writer,
        (waiting_bytes, Arc::default()),
    )?;
    let forward = move || {
        for request in requests {
            own.send(request);
        }
    };
    std::thread::Builder::new().name("to-disk".into()).spawn(forward).map(drop)
}
