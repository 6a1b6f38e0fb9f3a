//! The embedded API with fake nodes, which serve only a control port.
//!
//! Hundreds of real nodes would use more CPU than the operator that is being measured. A fake node
//! obeys the bootstrap commands and reports a state of realistic size. Gossip is instant. Failures
//! and keys are not modelled.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast::internal::resources::{BUS_PORT, CLIENT_PORT, CONTROL_PORT};
use holdfast::local::api::Api;
use holdfast::local::kubeconfig::Credentials;
use holdfast::local::{bootstrap, http, stateful_set};
use holdfast_api_store::object::{self, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{ApiStore, Context, Target, TypeId};
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{BootState, NodeRole, NodeState, PeerState, revision_of};
use kube::config::KubeConfigOptions;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The nodes of one cluster, each with a group number. Nodes in the same group know each other.
type Nodes = Arc<Mutex<Vec<(usize, NodeState)>>>;

pub(crate) struct StandIns {
    pub(crate) api: Api,
    pub(crate) client: kube::Client,
    /// How often each node was asked for its state. A reconcile asks once.
    pub(crate) observations: Vec<Arc<AtomicUsize>>,
    clusters: BTreeMap<String, Nodes>,
    last_ip: u32,
}

impl StandIns {
    pub(crate) async fn start() -> Self {
        let mut store = bootstrap::empty_store(1);
        bootstrap::seed_objects(&mut store, 0).unwrap();
        let (api, credentials) = (Api::new(store), Credentials::generate().unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let kubeconfig = credentials.kubeconfig(listener.local_addr().unwrap());
        let kubeconfig = serde_json::from_value(kubeconfig).unwrap();
        let options = KubeConfigOptions::default();
        let config = kube::Config::from_custom_kubeconfig(kubeconfig, &options).await.unwrap();
        let client_listener =
            http::Server { api: api.clone(), token: credentials.token, logs: "".into() };
        tokio::spawn(http::serve(listener, credentials.tls, Arc::new(client_listener)));
        let last_ip = Ipv4Addr::new(127, 255, 0, 0).to_bits();
        let client = config.try_into().unwrap();
        Self { api, client, observations: Vec::new(), clusters: BTreeMap::new(), last_ip }
    }

    /// Creates and starts the pods of all StatefulSets, once at least `sets` of those exist.
    pub(crate) fn start_pods(&mut self, sets: usize) {
        self.api.clone().write(|store, now_ms| {
            let made = store.all(&TypeId::new("apps", "statefulsets")).count();
            let is_users = |secret: &&Arc<Value>| object::name(secret).ends_with("-users");
            let users = store.all(&TypeId::new("", "secrets")).filter(is_users).count();
            let has_files = users == store.all(&crate::clusters()).count();
            if made < sets || !has_files || !self.clusters.is_empty() {
                return;
            }
            stateful_set::step(store, now_ms);
            for pod in store.all(&TypeId::new("", "pods")).cloned().collect::<Vec<_>>() {
                self.start_pod(store, &pod, now_ms);
            }
        });
    }

    fn start_pod(&mut self, store: &mut ApiStore, pod: &Value, now_ms: i64) {
        let listener = loop {
            self.last_ip += 1;
            match std::net::TcpListener::bind((Ipv4Addr::from_bits(self.last_ip), CONTROL_PORT)) {
                Err(e) if e.kind() == std::io::ErrorKind::AddrInUse => {}
                bound => break bound.unwrap(),
            }
        };
        let (number, ip) = (self.last_ip, Ipv4Addr::from_bits(self.last_ip).to_string());
        let name = text(pod, &["metadata", "labels", "holdfast.dev/cluster"]);
        let cluster = store.get(&Target::new(&crate::clusters(), "default", name)).unwrap();
        let file = |kind: &str, suffix: &str, key: &str| {
            let target = Target::new(&TypeId::new("", kind), "default", &format!("{name}{suffix}"));
            text(&store.get(&target).unwrap(), &["data", key]).to_owned()
        };
        let users = BASE64_STANDARD.decode(file("secrets", "-users", "users.acl")).unwrap();
        let config = file("configmaps", "-config", "holdfast.conf");
        let node = NodeState {
            users_revision: revision_of(str::from_utf8(&users).unwrap()).to_owned(),
            config_revision: revision_of(&config).to_owned(),
            node_id: format!("{number:040x}"),
            boot_id: format!("{number:032x}"),
            cluster_id: text(&cluster, &["status", "clusterId"]).to_owned(),
            boot: BootState::Ready,
            address: ip.clone(),
            port: CLIENT_PORT,
            bus_port: BUS_PORT,
            hostname: format!("{}.{name}-nodes.default.svc.cluster.local", object::name(pod)),
            ..NodeState::default()
        };
        let nodes = Arc::clone(self.clusters.entry(name.to_owned()).or_default());
        let own = nodes.lock().unwrap().len();
        nodes.lock().unwrap().push((own, node));
        listener.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        let asked = Arc::default();
        self.observations.push(Arc::clone(&asked));
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(converse(socket, Arc::clone(&nodes), own, Arc::clone(&asked)));
            }
        });
        let status = Patch::Merge(json!({"status": {
            "phase": "Running", "podIP": ip, "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": "node", "ready": true, "restartCount": 0, "image": "",
                "imageID": "", "containerID": format!("{number:064x}"), "state": {"running": {}}}],
        }}));
        let target = Target::new(&TypeId::new("", "pods"), "default", object::name(pod));
        store.patch(&target.through("status"), &status, &Context::new(now_ms, "kubelet")).unwrap();
    }
}

async fn converse(
    mut socket: TcpStream,
    nodes: Nodes,
    own: usize,
    asked: Arc<AtomicUsize>,
) -> Option<()> {
    socket.set_nodelay(true).ok()?;
    let (from, mut to) = socket.split();
    let mut lines = BufReader::new(from).lines();
    loop {
        let count: usize = lines.next_line().await.ok()??.strip_prefix('*')?.parse().ok()?;
        let mut request = Vec::new();
        for _ in 0..2 * count {
            request.push(lines.next_line().await.ok()??);
        }
        let args: Vec<&str> = request.iter().skip(1).step_by(2).map(String::as_str).collect();
        asked.fetch_add(usize::from(args == ["HOLDFAST", "STATE"]), Relaxed);
        let reply = obey(&mut nodes.lock().unwrap(), own, &args);
        to.write_all(reply.as_bytes()).await.ok()?;
    }
}

fn obey(nodes: &mut [(usize, NodeState)], own: usize, args: &[&str]) -> String {
    let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
    let node = &mut nodes[own].1;
    match *args {
        ["AUTH", ..] | ["HOLDFAST", "FENCE", _] => {}
        ["HOLDFAST", "STATE"] => return bulk(&serde_json::to_string(&view(nodes, own)).unwrap()),
        ["CLUSTER", "MYID"] => return bulk(&node.node_id),
        ["CLUSTER", "SET-CONFIG-EPOCH", epoch] => node.config_epoch = epoch.parse().unwrap(),
        ["CLUSTER", "ADDSLOTSRANGE", first, last] => {
            node.slots.push((first.parse().unwrap(), last.parse().unwrap()));
        }
        ["CLUSTER", "REPLICATE", id] if node.slots.is_empty() => {
            (node.role, node.primary_id, node.link_up) = (NodeRole::Replica, id.to_owned(), true);
        }
        ["CLUSTER", "MEET", ip, ..] => {
            let here = nodes[own].0;
            let there = nodes.iter().find(|(_, node)| node.address == ip).unwrap().0;
            nodes.iter_mut().filter(|node| node.0 == there).for_each(|node| node.0 = here);
        }
        _ => return "-ERR a stand-in cannot do that\r\n".to_owned(),
    }
    "+OK\r\n".to_owned()
}

fn view(nodes: &[(usize, NodeState)], own: usize) -> NodeState {
    let (island, node) = nodes[own].clone();
    let known = || nodes.iter().filter(|other| other.0 == island).map(|other| &other.1);
    let slots_assigned = known().flat_map(|node| &node.slots).map(|run| run.1 - run.0 + 1).sum();
    let peers = known().filter(|peer| peer.node_id != node.node_id).map(|peer| {
        let NodeState { node_id, boot_id, address, hostname, primary_id, slots, .. } = peer.clone();
        let NodeState { port, role, config_epoch, .. } = *peer;
        let rest = PeerState { port, role, config_epoch, connected: true, ..PeerState::default() };
        PeerState { node_id, boot_id, address, hostname, primary_id, slots, ..rest }
    });
    let peers = peers.collect();
    NodeState { peers, slots_assigned, cluster_ok: slots_assigned == SLOTS, ..node }
}
