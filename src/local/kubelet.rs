//! The embedded kubelet, which runs pods as child processes.
//!
//! There is one Node, `local`. Each pod gets its own address from 127.10.0.0/16, so that every node
//! listens on the same ports as on a real Kubernetes. There are no Linux namespaces and no images.
//! A container with the node's image runs this program as `holdfast node`. Mounts are directories,
//! and mount paths in arguments and mounted text are rewritten to them. Security contexts and
//! CPU limits are not enforced.

mod memory;
mod node;
mod pod;
mod probe;
mod render;
mod status;
mod support;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_api_store::object::{self, set, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::{Value, json};
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::api::Api;

/// Name of the one Node.
pub(crate) const NODE: &str = "local";

const KUBELET: &str = "kubelet";

/// What the kubelet is started with.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Program and first arguments that stand for the node image's entrypoint.
    pub node_program: Vec<PathBuf>,
    /// Folder for volumes and logs.
    pub folder: PathBuf,
}

impl Settings {
    /// Folder of the containers' logs.
    pub(crate) fn logs(&self) -> PathBuf {
        self.folder.join("logs")
    }
}

struct Kubelet {
    api: Api,
    settings: Settings,
    addresses: std::sync::Mutex<Addresses>,
    stopped: watch::Receiver<bool>,
}

/// Runs pods until `stopped` turns true and every child has ended.
pub(crate) async fn run(api: Api, settings: Settings, mut stopped: watch::Receiver<bool>) {
    let kubelet = Arc::new(Kubelet {
        api: api.clone(),
        settings,
        addresses: std::sync::Mutex::new(Addresses::default()),
        stopped: stopped.clone(),
    });
    let mut changes = api.changes();
    let mut workers: JoinSet<String> = JoinSet::new();
    let mut running: BTreeSet<String> = BTreeSet::new();
    let heartbeat = tokio::spawn(node::keep(api.clone()));
    while !*stopped.borrow() {
        changes.mark_unchanged();
        for pod in kubelet.take_pods() {
            let uid = object::uid(&pod).to_owned();
            if running.insert(uid) {
                workers.spawn(pod::run_pod(Arc::clone(&kubelet), pod));
            }
        }
        let reclaimed = api.read(|store| render::reclaim(store, &kubelet.settings));
        if let Err(e) = reclaimed {
            tracing::warn!(
                error = %e,
                "Failed to remove the directory of a deleted PersistentVolumeClaim."
            );
        }
        tokio::select! {
            alive = changes.changed() => if alive.is_err() { break },
            Some(ended) = workers.join_next() => {
                if let Ok(uid) = ended { running.remove(&uid); }
            }
            _ = stopped.changed() => {}
        }
    }
    heartbeat.abort();
    while workers.join_next().await.is_some() {}
}

fn pods() -> TypeId {
    TypeId::new("", "pods")
}

impl Kubelet {
    /// Binds unscheduled pods, and returns the pods of this Node.
    fn take_pods(&self) -> Vec<Arc<Value>> {
        let all: Vec<Arc<Value>> = self.api.read(|store| store.all(&pods()).cloned().collect());
        for pod in all.iter().filter(|pod| text(pod, &["spec", "nodeName"]).is_empty()) {
            let bind = Patch::Merge(json!({"spec": {"nodeName": NODE}}));
            let target = Target::new(&pods(), object::namespace(pod), object::name(pod));
            let bound = self.api.write(|store, now| {
                store.patch(&target, &bind, &Context::new(now, "kube-scheduler"))
            });
            if let Err(e) = bound {
                tracing::debug!(
                    pod = object::name(pod),
                    error = %e,
                    "A pod was deleted before it started."
                );
            }
        }
        self.api.read(|store| {
            let here = |pod: &&Arc<Value>| text(pod, &["spec", "nodeName"]) == NODE;
            store.all(&pods()).filter(here).cloned().collect()
        })
    }

    /// The pod's current state, unless it was deleted or replaced.
    fn current(&self, pod: &Value) -> Option<Arc<Value>> {
        let target = Target::new(&pods(), object::namespace(pod), object::name(pod));
        let found = self.api.read(|store| store.get(&target)).ok()?;
        (object::uid(&found) == object::uid(pod)).then_some(found)
    }

    /// Writes a pod's status unless the pod is gone.
    fn write_status(&self, pod: &Value, status: &Value) {
        if self.current(pod).is_none() {
            return;
        }
        let target = Target::new(&pods(), object::namespace(pod), object::name(pod));
        let written = self.api.write(|store, now| {
            let mut object = (*store.get(&target)?).clone();
            set(&mut object, &["status"], status.clone());
            store.update(&target.through("status"), object, &Context::new(now, KUBELET))
        });
        if let Err(e) = written {
            tracing::debug!(pod = object::name(pod), error = %e, "Failed to write a pod's status.");
        }
    }
}

/// Allocates pod addresses in rotation, so that none is reused soon.
#[derive(Debug, Default)]
struct Addresses {
    next: u16,
}

/// The ports that are probed to see whether an address is in use.
const PROBED_PORTS: [u16; 2] = [crate::resources::CLIENT_PORT, crate::resources::CONTROL_PORT];

impl Addresses {
    /// The next free address of 127.10.0.0/16. The socket reserves it against other instances while
    /// no container listens there.
    fn take(&mut self) -> (Ipv4Addr, UdpSocket) {
        loop {
            self.next = self.next.wrapping_add(1);
            let [high, low] = self.next.to_be_bytes();
            let address = Ipv4Addr::new(127, 10, high, low);
            if low != 0
                && low != 255
                && let Ok(reservation) = UdpSocket::bind((address, PROBED_PORTS[0]))
                && PROBED_PORTS.into_iter().all(|port| probe_port(address, port).is_ok())
            {
                return (address, reservation);
            }
        }
    }
}

/// Fails if something listens there. The probe itself must not listen: a container that is starting
/// holds a copy of each socket until its `exec`, which would keep the port from the next one.
fn probe_port(address: Ipv4Addr, port: u16) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((address, port).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_that_is_still_open_leaves_the_port_free_and_a_listener_does_not() {
        let ((address, _reservation), port) = (Addresses::default().take(), PROBED_PORTS[0]);
        let _in_a_child_process = probe_port(address, port).unwrap();
        let _node = TcpListener::bind((address, port)).unwrap();
        assert!(probe_port(address, port).is_err());
    }
}
