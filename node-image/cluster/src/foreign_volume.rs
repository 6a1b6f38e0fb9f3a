//! A volume that belongs to another cluster.
//!
//! nodes.conf names the cluster that its node is a member of. Where `holdfast-cluster-id` is
//! another one, the volume was kept from a cluster that is gone, and what it says of slots, epochs
//! and members may be long outdated. So the node stays out: it writes no file, speaks with no node,
//! and tells the operator what is on record. `HOLDFAST ADOPT` makes the volume the configured
//! cluster's; from then on all is as after any other start.
//!
//! Not known here: which volumes may be adopted; the operator decides it.

use holdfast_wire::id::ClusterId;

use crate::command::{ClusterCommand, Reply};
use crate::event::Event;
use crate::node::{CRON_MS, Node};
use crate::ready::Ready;

impl Node {
    /// The cluster that the volume belongs to, where that is not the configured one.
    pub fn foreign_volume(&self) -> Option<ClusterId> {
        let ours = self.config.cluster_id?;
        self.cluster.filter(|volume| *volume != ours)
    }

    /// What a node that stays out does about an event; `None` lets the event in, as it does the
    /// order that names the cluster on the volume.
    pub(crate) fn stay_out(&mut self, event: &Event) -> Option<Ready> {
        let volume = self.foreign_volume()?;
        match event {
            Event::Command { command: ClusterCommand::Adopt(former), .. } if *former == volume => {
                return None;
            }
            // The operator makes sure by it that it speaks with the right node.
            Event::Command { token, command: ClusterCommand::MyId, .. } => {
                self.answer(*token, Ok(Reply::Text(self.id.to_string())));
            }
            Event::Command { token, .. } | Event::Dead { token, .. } => {
                self.answer(*token, Err(format!("ERR the volume belongs to the cluster {volume}")));
            }
            Event::Accepted { link, .. } => self.out.close.push(*link),
            Event::Reconfigured(config) => self.config = (**config).clone(),
            _ => {}
        }
        let mut ready = std::mem::take(&mut self.out);
        ready.wake_at = self.now.plus(CRON_MS);
        Some(ready)
    }

    /// Said again it changes nothing. The answer waits until the file says it.
    pub(crate) fn adopt(&mut self, former: ClusterId) -> Result<Reply, String> {
        let Some(ours) = self.config.cluster_id.filter(|ours| *ours != former) else {
            return Err(format!("ERR {former} is no former cluster of this node"));
        };
        self.cluster = Some(ours);
        self.save = true;
        Ok(Reply::Ok)
    }
}
