//! Handles a volume that belongs to another cluster.
//!
//! nodes.conf records the node's cluster id. If `holdfast-cluster-id` differs, the volume was
//! retained from a deleted cluster, and its slots, epochs and members may be long out of date. The
//! node then stays isolated: it writes no file, contacts no node, and reports the recorded state to
//! the operator.
//!
//! `HOLDFAST ADOPT` assigns the volume to the configured cluster, and the node continues as after a
//! normal start. The operator decides which volumes to adopt.

use holdfast_wire::id::ClusterId;

use crate::command::{ClusterCommand, Reply};
use crate::event::Event;
use crate::node::{CRON_MS, Node};
use crate::ready::Ready;
use crate::refusal::Refusal;

impl Node {
    /// The cluster that the volume belongs to, if that is not the configured one.
    pub fn foreign_volume(&self) -> Option<ClusterId> {
        let ours = self.config().cluster_id?;
        self.cluster().filter(|volume| *volume != ours)
    }

    /// Handles an event while the node is isolated. `None` means that the event is processed
    /// normally, as is an ADOPT that names the volume's cluster.
    pub(crate) fn stay_out(&mut self, event: &Event) -> Option<Ready> {
        let volume = self.foreign_volume()?;
        match event {
            Event::Command { command: ClusterCommand::Adopt(former), .. } if *former == volume => {
                return None;
            }
            // The operator uses MYID to verify that it reached the right node.
            Event::Command { token, command: ClusterCommand::MyId, .. } => {
                self.answer(*token, Ok(Reply::Text(self.id().to_string())));
            }
            Event::Command { token, .. } | Event::Dead { token, .. } => {
                self.answer(*token, Err(Refusal::ForeignVolume(volume)));
            }
            Event::Accepted { link, .. } => self.out.close.push(*link),
            _ => {}
        }
        let mut ready = std::mem::take(&mut self.out);
        ready.wake_at = self.now().plus(CRON_MS);
        Some(ready)
    }

    /// `HOLDFAST ADOPT`. It is idempotent, and the reply waits until the change is durable.
    pub(crate) fn adopt(&mut self, former: ClusterId) -> Result<Reply, Refusal> {
        let Some(ours) = self.config().cluster_id.filter(|ours| *ours != former) else {
            return Err(Refusal::WrongFormerCluster(former));
        };
        if self.join_cluster(ours) {
            self.forget_commit_points();
        }
        self.request_save();
        Ok(Reply::Ok)
    }
}
