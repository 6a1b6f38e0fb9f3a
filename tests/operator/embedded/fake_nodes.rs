//! The embedded API with fake nodes, which serve only a control port.
//!
//! Hundreds of real nodes would use more CPU than the operator that is being measured. A fake node
//! obeys the bootstrap commands and reports a state of realistic size. Gossip and elections are
//! instant, and keys are not modelled. The work for one cluster does
//! not depend on the number of clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast::local::api::Api;
use holdfast::local::kubeconfig::Credentials;
use holdfast::local::{bootstrap, http};
use holdfast::resources::{BUS_PORT, CLIENT_PORT, CONTROL_PORT};
use holdfast_api_store::object::{self, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::selector::Selector;
use holdfast_api_store::{Context, Target, TypeId};
use holdfast_wire::roster::{self, as_peer};
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{BootState, ClientMode, NodeRole, NodeState, PeerState, revision_of};
use holdfast_wire::voters::{self, VotingState};
use kube::config::KubeConfigOptions;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};

/// Shared by all tests, so that none takes the address of another's failed node.
static NEXT_IP: AtomicU32 = AtomicU32::new(Ipv4Addr::new(127, 255, 0, 1).to_bits());

/// The nodes of one cluster.
#[derive(Clone, Default)]
pub(crate) struct Nodes(Arc<Mutex<Vec<Node>>>);

struct Node {
    /// Nodes in the same group know each other.
    group: usize,
    state: NodeState,
    /// It refuses to give its brief state, as the nodes behind the version gate do.
    is_old: bool,
    /// `None` while it is down.
    server: Option<AbortHandle>,
}

pub(crate) struct StandIns {
    pub(crate) api: Api,
    pub(crate) client: kube::Client,
    /// How often each node was asked for its full state. A reconcile asks at most once.
    pub(crate) observations: Vec<Arc<AtomicUsize>>,
    pub(crate) clusters: BTreeMap<String, Nodes>,
    /// The StatefulSets whose latest spec is not carried out yet, as of the store's `revision`.
    pending: BTreeSet<String>,
    revision: u64,
    _stop_api: oneshot::Sender<()>,
}

impl StandIns {
    pub(crate) async fn start() -> Self {
        let mut store = bootstrap::empty_store(1);
        // The CRD's rules would take much of the API server's time.
        store.set_rules("redisclusters.holdfast.dev", Vec::new());
        bootstrap::seed_objects(&mut store, 0).unwrap();
        let (api, credentials) = (Api::new(store), Credentials::generate().unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let kubeconfig = credentials.kubeconfig(listener.local_addr().unwrap());
        let kubeconfig = serde_json::from_value(kubeconfig).unwrap();
        let options = KubeConfigOptions::default();
        let config = kube::Config::from_custom_kubeconfig(kubeconfig, &options).await.unwrap();
        let client_listener =
            http::Server { api: api.clone(), token: credentials.token, logs: "".into() };
        let (listener, (stop_api, stopped)) = (listener.into_std().unwrap(), oneshot::channel());
        // On one thread of its own, the API serves requests in turn, and never holds up a node.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let listener = TcpListener::from_std(listener).unwrap();
                tokio::spawn(http::serve(listener, credentials.tls, Arc::new(client_listener)));
                _ = stopped.await;
            });
        });
        let client = config.try_into().unwrap();
        let (observations, clusters, pending, revision) = Default::default();
        Self { api, client, observations, clusters, pending, revision, _stop_api: stop_api }
    }

    /// Starts the pods of new StatefulSets, but none before at least `sets` of those exist. Running
    /// nodes load their changed configuration.
    pub(crate) fn start_pods(&mut self, sets: usize) {
        let of_sets = TypeId::new("apps", "statefulsets");
        let [changed_sets, maps]: [Vec<_>; 2] = self.api.read(|store| {
            let since = std::mem::replace(&mut self.revision, store.revision());
            let changed = |of| match store.since(&of, None, &Selector::default(), since) {
                Ok(events) => events.into_iter().map(|event| event.object).collect(),
                Err(_) => store.all(&of).cloned().collect(),
            };
            [of_sets.clone(), TypeId::new("", "configmaps")].map(changed)
        });
        for map in &maps {
            let Some(nodes) = self.clusters.get(cluster_of(map)) else { continue };
            let revision = revision_of(text(map, &["data", "holdfast.conf"]));
            for node in &mut *nodes.0.lock().unwrap() {
                revision.clone_into(&mut node.state.config_revision);
            }
        }
        let is_new = |set: &&Arc<Value>| {
            set["status"]["observedGeneration"] != set["metadata"]["generation"]
        };
        self.pending.extend(changed_sets.iter().filter(is_new).map(|set| object::name(set).into()));
        if self.clusters.is_empty() && self.pending.len() < sets {
            return;
        }
        for name in std::mem::take(&mut self.pending) {
            let set = get(&self.api, &of_sets, &name).unwrap();
            let Some(state) = self.initial_state(&set) else {
                self.pending.insert(name);
                continue;
            };
            let replicas = set["spec"]["replicas"].as_u64().unwrap();
            for ordinal in set["status"]["replicas"].as_u64().unwrap_or(0)..replicas {
                self.start_pod(&set, &format!("{name}-{ordinal}"), state.clone());
            }
            let status = json!({"replicas": replicas, "readyReplicas": replicas,
                "updateRevision": name, "observedGeneration": set["metadata"]["generation"]});
            self.set_status(&of_sets, &name, status);
        }
    }

    /// `None` while a file that the pods mount is missing.
    fn initial_state(&self, set: &Value) -> Option<NodeState> {
        let name = cluster_of(set);
        let cluster = get(&self.api, &crate::clusters(), name)?;
        let file = |kind: &str, suffix: &str, key: &str| {
            let object = get(&self.api, &TypeId::new("", kind), &format!("{name}{suffix}"))?;
            Some(text(&object, &["data", key]).to_owned())
        };
        let users = BASE64_STANDARD.decode(file("secrets", "-users", "users.acl")?).unwrap();
        let config = file("configmaps", "-config", "holdfast.conf")?;
        let list = BASE64_STANDARD.decode(file("secrets", "-users", "users.acl.passwords")?);
        let list: Value = serde_json::from_slice(&list.unwrap()).unwrap();
        let is_standalone = cluster["spec"]["mode"] == "Standalone";
        let is_arbiter = object::name(set).ends_with("-arbiter");
        Some(NodeState {
            users_revision: revision_of(str::from_utf8(&users).unwrap()).to_owned(),
            config_revision: revision_of(&config).to_owned(),
            cluster_id: text(&cluster, &["status", "clusterId"]).to_owned(),
            boot: BootState::Ready,
            port: CLIENT_PORT,
            bus_port: BUS_PORT,
            passwords_revision: text(&list, &["revision"]).to_owned(),
            mode: if is_standalone { ClientMode::Standalone } else { ClientMode::Cluster },
            voting: VotingState { is_arbiter, ..VotingState::default() },
            zone: "only".to_owned(),
            ..NodeState::default()
        })
    }

    fn start_pod(&mut self, set: &Value, name: &str, state: NodeState) {
        let (listener, number, ip) = loop {
            let ip = Ipv4Addr::from_bits(NEXT_IP.fetch_add(1, Relaxed));
            match std::net::TcpListener::bind((ip, CONTROL_PORT)) {
                Err(e) if e.kind() == std::io::ErrorKind::AddrInUse => {}
                bound => break (bound.unwrap(), ip.to_bits(), ip.to_string()),
            }
        };
        let state = NodeState {
            node_id: format!("{number:040x}"),
            boot_id: format!("{number:032x}"),
            address: ip.clone(),
            hostname: format!("{name}.{}-nodes.default.svc.cluster.local", cluster_of(set)),
            ..state
        };
        let nodes = self.clusters.entry(cluster_of(set).to_owned()).or_default();
        let (own, asked) = (nodes.0.lock().unwrap().len(), Arc::default());
        self.observations.push(Arc::clone(&asked));
        let server = Some(nodes.serve(listener, own, asked));
        nodes.0.lock().unwrap().push(Node { group: own, state, is_old: false, server });

        let (pods, mut pod) = (TypeId::new("", "pods"), set["spec"]["template"].clone());
        pod["metadata"]["name"] = name.into();
        pod["metadata"]["labels"]["controller-revision-hash"] = object::name(set).into();
        pod["metadata"]["labels"]["topology.kubernetes.io/zone"] = "only".into();
        pod["spec"]["nodeName"] = format!("worker-{own}").into();
        let (image, since) = (&pod["spec"]["containers"][0]["image"], object::rfc3339(0));
        let conditions = ["PodScheduled", "Initialized", "ContainersReady", "Ready"]
            .map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": since}));
        let status = json!({
            "phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "conditions": conditions,
            "containerStatuses": [{"name": "node", "ready": true, "restartCount": 0, "image": image,
                "imageID": image, "containerID": format!("{number:064x}"),
                "state": {"running": {"startedAt": since}}}],
        });
        let target = Target::new(&pods, "default", "");
        self.api
            .write(|store, now| store.create(&target, pod, &Context::new(now, "test")))
            .unwrap();
        self.set_status(&pods, name, status);
    }

    fn set_status(&self, of: &TypeId, name: &str, status: Value) {
        let target = Target::new(of, "default", name).through("status");
        let patch = Patch::Merge(json!({ "status": status }));
        self.api.write(|all, now| all.patch(&target, &patch, &Context::new(now, "test"))).unwrap();
        // The store's lock is not fair.
        std::thread::sleep(std::time::Duration::from_micros(100));
    }
}

pub(crate) fn get(api: &Api, of: &TypeId, name: &str) -> Option<Arc<Value>> {
    api.read(|store| store.get(&Target::new(of, "default", name))).ok()
}

fn cluster_of(object: &Value) -> &str {
    text(object, &["metadata", "labels", "holdfast.dev/cluster"])
}

impl Nodes {
    pub(crate) fn downgrade_one(&self) {
        self.0.lock().unwrap()[0].is_old = true;
    }

    /// Stops the primary of the only shard, without a change of its pod, and elects its replica.
    /// Returns the replica's pod.
    pub(crate) fn fail_over(&self) -> String {
        let mut nodes = self.0.lock().unwrap();
        let [old, new, ..] = &mut nodes[..] else { panic!("there is no replica") };
        old.server.take().unwrap().abort();
        let (old, new) = (&mut old.state, &mut new.state);
        (new.role, new.primary_id) = (NodeRole::Primary, String::new());
        (new.slots, new.config_epoch) = (std::mem::take(&mut old.slots), old.config_epoch + 1);
        new.hostname.split('.').next().unwrap().to_owned()
    }

    fn serve(
        &self,
        listener: std::net::TcpListener,
        own: usize,
        asked: Arc<AtomicUsize>,
    ) -> AbortHandle {
        listener.set_nonblocking(true).unwrap();
        let (listener, nodes) = (TcpListener::from_std(listener).unwrap(), self.clone());
        let server = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                connections.spawn(converse(socket, nodes.clone(), own, Arc::clone(&asked)));
            }
        });
        server.abort_handle()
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
        let reply = obey(&mut nodes.0.lock().unwrap(), own, &args);
        to.write_all(reply.as_bytes()).await.ok()?;
    }
}

fn obey(nodes: &mut [Node], own: usize, args: &[&str]) -> String {
    let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
    let (is_old, node) = (nodes[own].is_old, &mut nodes[own].state);
    match *args {
        ["AUTH", ..] | ["HOLDFAST", "FENCE", _] => {}
        ["HOLDFAST", "STATE"] => return bulk(&serde_json::to_string(&view(nodes, own)).unwrap()),
        ["HOLDFAST", "STATE", "BRIEF"] if !is_old => {
            return bulk(&json!(roster::brief(view(nodes, own))).to_string());
        }
        ["CLUSTER", "MYID"] => return bulk(&node.node_id),
        ["CLUSTER", "SET-CONFIG-EPOCH", epoch] => node.config_epoch = epoch.parse().unwrap(),
        ["CLUSTER", "ADDSLOTSRANGE", first, last] => {
            node.slots.push((first.parse().unwrap(), last.parse().unwrap()));
        }
        ["CLUSTER", "REPLICATE", id] if node.slots.is_empty() => {
            (node.role, node.primary_id, node.link_up) = (NodeRole::Replica, id.to_owned(), true);
        }
        ["CLUSTER", "MEET", ip, ..] => {
            let here = nodes[own].group;
            let there = nodes.iter().find(|node| node.state.address == ip).unwrap().group;
            nodes.iter_mut().filter(|node| node.group == there).for_each(|node| node.group = here);
        }
        ["HOLDFAST", "VOTERS", a, b, c] => {
            let arbiters = voters::arbiters([a, b, c].map(|id| id.parse().unwrap()));
            for voting in nodes.iter_mut().map(|node| &mut node.state.voting) {
                voting.voters = voting.voters.changing_to(arbiters).completed();
            }
        }
        _ => return "-ERR a stand-in cannot do that\r\n".to_owned(),
    }
    "+OK\r\n".to_owned()
}

fn view(nodes: &[Node], own: usize) -> NodeState {
    let (mut node, mut peers, mut slots_assigned) = (nodes[own].state.clone(), Vec::new(), 0);
    for Node { state, server, .. } in nodes.iter().filter(|it| it.group == nodes[own].group) {
        slots_assigned += state.slots.iter().map(|run| run.1 - run.0 + 1).sum::<u16>();
        let peer =
            PeerState { fail: server.is_none(), connected: server.is_some(), ..as_peer(state) };
        if peer.node_id != node.node_id {
            if state.voting.is_arbiter { &mut node.voting.arbiters } else { &mut peers }.push(peer);
        }
    }
    NodeState { peers, slots_assigned, cluster_ok: slots_assigned == SLOTS, ..node }
}
