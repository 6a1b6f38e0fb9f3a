//! Keeps asking every node of a cluster to write, and notices one that does so while it must not.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::Duration;

use holdfast_wire::resp::Value;

use super::content::CONSTANT_GROUPS;
use super::{Check, Verdict};
use crate::client::{Connection, command};
use crate::cluster::{Cluster, Pod};
use crate::{now_ms, time};

const NEVER: i64 = i64::MAX;

pub(super) struct Probe {
    forbidden_since_ms: AtomicI64,
    /// When the last accepted write was sent.
    accepted_ms: AtomicI64,
    violation: OnceLock<String>,
}

impl Probe {
    pub(super) fn new(may_write: bool) -> Self {
        let forbidden_since_ms = AtomicI64::new(if may_write { NEVER } else { now_ms() });
        Self { forbidden_since_ms, accepted_ms: AtomicI64::new(0), violation: OnceLock::new() }
    }

    pub(super) fn allow(&self) {
        self.forbidden_since_ms.store(NEVER, SeqCst);
    }

    pub(super) fn forbid(&self) {
        self.forbidden_since_ms.fetch_min(now_ms(), SeqCst);
    }

    pub(super) fn may_write(&self) -> bool {
        self.forbidden_since_ms.load(SeqCst) == NEVER
    }

    pub(super) fn has_written_since(&self, time_ms: i64) -> bool {
        self.accepted_ms.load(SeqCst) >= time_ms
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.violation.get().map_or(Ok(()), |seen| Err(Check::Roles.violation(seen)))
    }

    /// It keeps its connections, as the clients of a demoted primary do.
    pub(super) fn run(&self, cluster: &Cluster<'_>, is_over: &AtomicBool) {
        let mut connections = BTreeMap::new();
        while !is_over.load(SeqCst) {
            for pod in cluster.pods().into_iter().filter(Pod::has_data) {
                let open = || Connection::as_application(cluster.platform, &pod);
                if let Some(mut node) = connections.remove(&pod.name).or_else(open)
                    && self.write(&mut node, &pod.name).is_ok()
                {
                    connections.insert(pod.name, node);
                }
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// The keys are on all shards. They do not exist, so that the two clusters stay comparable.
    fn write(&self, node: &mut Connection, name: &str) -> std::io::Result<()> {
        let delete = |group| command(format!("DEL {{constant{group}}}absent"));
        let sent_ms = now_ms();
        node.send(&(0..CONSTANT_GROUPS).map(delete).collect::<Vec<_>>())?;
        for _ in 0..CONSTANT_GROUPS {
            if matches!(node.receive()?, Value::Error(_)) {
                continue;
            }
            self.accepted_ms.store(sent_ms, SeqCst);
            if sent_ms > self.forbidden_since_ms.load(SeqCst) {
                self.violation.get_or_init(|| {
                    format!("{name} accepted a write at {} without a new promotion", time(sent_ms))
                });
            }
        }
        Ok(())
    }
}
