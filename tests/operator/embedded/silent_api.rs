//! Connections to the API server stay open but carry no data, as behind a load balancer that has
//! lost its backend. New connections work.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_api_store::TypeId;
use k8s_openapi::api::core::v1::Service;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::fake_nodes::StandIns;
use crate::operator::{Operator, Relay};
use crate::{all, is_all_asked_for, set_spec, until_ready};

#[derive(Default)]
struct Connection {
    is_watch: AtomicBool,
    is_silent: AtomicBool,
}

type Connections = Arc<Mutex<Vec<Arc<Connection>>>>;

/// A TCP proxy on loopback.
async fn proxy(backend: SocketAddr) -> (SocketAddr, Connections) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, connections) = (listener.local_addr().unwrap(), Connections::default());
    let all = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let connection = Arc::<Connection>::default();
            all.lock().unwrap().push(Arc::clone(&connection));
            tokio::spawn(forward(client, backend, connection));
        }
    });
    (address, connections)
}

async fn forward(mut client: TcpStream, backend: SocketAddr, state: Arc<Connection>) -> Option<()> {
    let mut server = TcpStream::connect(backend).await.ok()?;
    client.set_nodelay(true).and(server.set_nodelay(true)).ok()?;
    let (mut up, mut down) = (vec![0; 4096], vec![0; 4096]);
    loop {
        let (bytes, to) = tokio::select! {
            count = client.read(&mut up) => {
                let request = &up[..count.unwrap_or(0)];
                let is_watch = String::from_utf8_lossy(request).contains("watch=true");
                state.is_watch.store(is_watch, Relaxed);
                (request, &mut server)
            }
            count = server.read(&mut down) => (&down[..count.unwrap_or(0)], &mut client),
        };
        if state.is_silent.load(Relaxed) {
            std::future::pending::<()>().await;
        }
        if bytes.is_empty() {
            return None;
        }
        to.write_all(bytes).await.ok()?;
    }
}

/// Silences some connections, and then needs two watches and some writes to work.
async fn recovers_when_silenced(is_chosen: fn(&Connection) -> bool) {
    let (mut world, home) = (StandIns::start().await, tempfile::tempdir().unwrap());
    let api = world.api.clone();
    let relay = Arc::new(Relay::default()).listen(world.client.clone()).await;
    let (address, connections) = proxy(relay).await;
    let _operator = Operator::start_at(address, home.path());
    set_spec(&api, "cache", json!({"shards": 1, "arbiters": {"enabled": false}}));
    until_ready(&api, || world.start_pods(1)).await;
    let leases = TypeId::new("coordination.k8s.io", "leases");
    let term = || all(&api, &leases)[0]["spec"]["leaseTransitions"].clone();
    let first_term = term();

    let mut chosen = connections.lock().unwrap().clone();
    chosen.retain(|connection| is_chosen(connection));
    assert!(chosen.len() >= 9, "there is a watch for each kind");
    chosen.iter().for_each(|connection| connection.is_silent.store(true, Relaxed));
    let silenced = Instant::now();

    set_spec(&api, "other", json!({"shards": 1}));
    let services = kube::Api::<Service>::default_namespaced(world.client.clone());
    services.delete("cache", &kube::api::DeleteParams::default()).await.unwrap();
    // Timers dominate, not CPU time. An ordinary run still allows for a busy host.
    let limit = Duration::from_secs(if is_all_asked_for() { 30 } else { 50 });
    let exists = async |name| services.get_opt(name).await.unwrap().is_some();
    while !(exists("cache").await && exists("other").await) {
        assert!(silenced.elapsed() < limit, "the operator is still blind after {limit:?}");
        sleep(Duration::from_millis(200)).await;
    }
    println!("silent API: {} connections, recovered in {:.1?}", chosen.len(), silenced.elapsed());
    assert_eq!(term(), first_term, "the Lease was lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_watches_are_replaced_although_the_lease_is_renewed() {
    recovers_when_silenced(|connection| connection.is_watch.load(Relaxed)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_connection_pool_is_replaced_before_the_lease_is_lost() {
    recovers_when_silenced(|_| true).await;
}
