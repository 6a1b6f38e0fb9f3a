//! Gives the Services of a gateway, of Sentinel and of a standby's source a lasting address.
//!
//! Each gets a `clusterIP` from 127.11.0.0/16, where every connection is forwarded to the next
//! ready pod. Headless Services get a hosts file instead of DNS records.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use holdfast_api_store::object::{self, integer, items, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{ApiStore, Context, Target, TypeId};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use super::api::Api;
use super::stateful_set::{is_ready, pods};

/// The values of `app.kubernetes.io/component` whose Services are forwarded.
const COMPONENTS: [&str; 2] = ["gateway", "sentinel"];

/// The address of one Service, and its listeners by port.
struct Forwarder {
    address: Ipv4Addr,
    /// Keeps other instances of `holdfast local` from taking the address.
    _reservation: UdpSocket,
    ports: BTreeMap<u16, AbortHandle>,
    tasks: JoinSet<()>,
}

/// The address that each Service has had, by its namespace and name.
type Addresses = BTreeMap<(String, String), Ipv4Addr>;

/// Follows the Services until the task is dropped.
pub(super) async fn run(api: Api) {
    let mut changes = api.changes();
    let mut forwarders: BTreeMap<String, Forwarder> = BTreeMap::new();
    let mut given = Addresses::new();
    loop {
        changes.mark_unchanged();
        let all = api.read(forwarded);
        forwarders.retain(|uid, _| all.iter().any(|service| object::uid(service) == uid));
        for service in &all {
            let uid = object::uid(service).to_owned();
            if let Some(mut forwarder) =
                forwarders.remove(&uid).or_else(|| reserve(service, &given))
            {
                given.insert(key_of(service), forwarder.address);
                forwarder.update(&api, service).await;
                forwarders.insert(uid, forwarder);
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn forwarded(store: &ApiStore) -> Vec<Arc<Value>> {
    let (clusters, services) = (TypeId::new("holdfast.dev", "redisclusters"), services());
    let sources = store.all(&clusters).filter_map(|cluster| {
        let address = text(cluster, &["spec", "standby", "source", "address"]);
        named(store, object::namespace(cluster), address.rsplit_once(':')?.0)
    });
    let sources: Vec<_> = sources.collect();
    let is_forwarded = |service: &&Arc<Value>| {
        let label = ["metadata", "labels", "app.kubernetes.io/component"];
        COMPONENTS.contains(&text(service, &label))
            || sources.iter().any(|source| object::uid(source) == object::uid(service))
    };
    store.all(&services).filter(is_forwarded).cloned().collect()
}

/// The Service that a pod in this namespace means by this host name, unless it is headless.
fn named(store: &ApiStore, namespace: &str, host: &str) -> Option<Arc<Value>> {
    let mut labels = host.split('.');
    let (name, namespace) = (labels.next()?, labels.next().unwrap_or(namespace));
    let service = store.get(&Target::new(&services(), namespace, name)).ok()?;
    let is_headless = text(&service, &["spec", "clusterIP"]) == "None";
    (labels.next().is_none_or(|label| label == "svc") && !is_headless).then_some(service)
}

/// An agent's settings, with the address of its standby's source in place of a Service's name.
/// The error says what the agent has to wait for.
pub(super) fn resolve_source(
    store: &ApiStore,
    namespace: &str,
    settings: &str,
) -> Result<String, String> {
    let mut parsed: Value = serde_json::from_str(settings).unwrap_or_default();
    let address = text(&parsed, &["standby", "source", "address"]).to_owned();
    let Some((host, port)) = address.rsplit_once(':') else { return Ok(settings.to_owned()) };
    let service = named(store, namespace, host);
    let is_short = !host.contains(['.', ':']) && host != "localhost";
    if service.is_none() && !is_short && host.split('.').nth(2) != Some("svc") {
        return Ok(settings.to_owned());
    }
    let ip = service.and_then(|service| text(&service, &["spec", "clusterIP"]).parse().ok());
    let Some(ip) = ip.filter(Ipv4Addr::is_loopback) else {
        return Err(format!("waiting for the Service {host}, which must not be headless"));
    };
    let source = &mut parsed["standby"]["source"];
    source["address"] = json!(format!("{ip}:{port}"));
    if source["serverName"].is_null() {
        source["serverName"] = json!(host);
    }
    Ok(parsed.to_string())
}

/// The pods of a namespace's headless Services, in the format of `/etc/hosts`.
pub(super) fn hosts(store: &ApiStore, namespace: &str) -> String {
    let mut hosts = String::new();
    let services = services();
    let all = store.all(&services).filter(|service| object::namespace(service) == namespace);
    for service in all.filter(|service| text(service, &["spec", "clusterIP"]) == "None") {
        for (address, _) in selected(store, service) {
            // Writing into a string cannot fail.
            let _ = writeln!(hosts, "{address} {}.{namespace}.svc", object::name(service));
        }
    }
    hosts
}

fn services() -> TypeId {
    TypeId::new("", "services")
}

fn key_of(service: &Value) -> (String, String) {
    (object::namespace(service).to_owned(), object::name(service).to_owned())
}

/// Takes the Service's earlier address if that is free, and otherwise the first unused one. A
/// recreated Service keeps its address, because an agent resolves its source only at its start.
fn reserve(service: &Value, given: &Addresses) -> Option<Forwarder> {
    let earlier = text(service, &["spec", "clusterIP"]).parse().ok().filter(Ipv4Addr::is_loopback);
    let all = (0..=255).flat_map(|high| (1..255).map(move |low| Ipv4Addr::new(127, 11, high, low)));
    let unused = all.filter(|address| given.values().all(|used| used != address));
    earlier.into_iter().chain(given.get(&key_of(service)).copied()).chain(unused).find_map(
        |address| {
            let reservation = UdpSocket::bind((address, crate::resources::CLIENT_PORT)).ok()?;
            let (ports, tasks) = (BTreeMap::new(), JoinSet::new());
            Some(Forwarder { address, _reservation: reservation, ports, tasks })
        },
    )
}

impl Forwarder {
    /// Listens on the Service's ports and on no other, and records the address.
    async fn update(&mut self, api: &Api, service: &Value) {
        let target = Target::new(&services(), object::namespace(service), object::name(service));
        let ports = items(service, &["spec", "ports"]).iter();
        let ports: Vec<u16> =
            ports.filter_map(|it| integer(it, &["port"])?.try_into().ok()).collect();
        for (_, task) in self.ports.extract_if(.., |port, _| !ports.contains(port)) {
            task.abort();
        }
        for port in ports {
            if self.ports.contains_key(&port) {
                continue;
            }
            let task = match TcpListener::bind((self.address, port)).await {
                Ok(listener) => {
                    self.tasks.spawn(accept(listener, api.clone(), target.clone(), port))
                }
                Err(error) => {
                    tracing::warn!(%self.address, port, %error, "Failed to listen for a Service.");
                    continue;
                }
            };
            self.ports.insert(port, task);
        }
        if text(service, &["spec", "clusterIP"]).parse() != Ok(self.address) {
            let patch = Patch::Merge(json!({"spec": {"clusterIP": self.address}}));
            // It fails only if the Service was just deleted.
            let _ =
                api.write(|store, now| store.patch(&target, &patch, &Context::new(now, "proxy")));
        }
    }
}

/// Forwards each connection to the same port of a ready pod. Without one, it is closed.
async fn accept(listener: TcpListener, api: Api, service: Target, port: u16) {
    for turn in 0..=usize::MAX {
        let Ok((mut client, _)) = listener.accept().await else {
            // The process is out of file descriptors.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let pods = api.read(|store| store.get(&service).map(|service| selected(store, &service)));
        let ready = pods.into_iter().flatten().filter(|(_, is_ready)| *is_ready);
        let mut ready: Vec<SocketAddr> = ready.map(|(address, _)| (address, port).into()).collect();
        let first = turn.checked_rem(ready.len()).unwrap_or(0);
        ready.rotate_left(first);
        tokio::spawn(async move {
            let mut pod = TcpStream::connect(&ready[..]).await?;
            client.set_nodelay(true)?;
            pod.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut client, &mut pod).await
        });
    }
}

/// The address of each pod that the Service selects, and whether it may get new connections.
fn selected(store: &ApiStore, service: &Value) -> Vec<(Ipv4Addr, bool)> {
    let Some(selector) = service["spec"]["selector"].as_object() else { return Vec::new() };
    let is_selected = |pod: &&Arc<Value>| {
        object::namespace(pod) == object::namespace(service)
            && selector.iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value)
    };
    let endpoint = |pod: &Arc<Value>| {
        let address = text(pod, &["status", "podIP"]).parse().ok()?;
        Some((address, is_ready(pod) && !object::is_terminating(pod)))
    };
    store.all(&pods()).filter(is_selected).filter_map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_service_gets_its_address_back_and_no_other_does() {
        let [east, west] = ["east", "west"].map(|name| json!({"metadata": {"name": name}}));
        let first = reserve(&east, &Addresses::new()).unwrap().address;
        let far = Ipv4Addr::new(127, 11, 250, 7);
        let given = Addresses::from([(key_of(&east), far), (Default::default(), first)]);
        assert_eq!(reserve(&east, &given).unwrap().address, far);
        assert!(![first, far].contains(&reserve(&west, &given).unwrap().address));
    }
}
