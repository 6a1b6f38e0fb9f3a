//! The HTTP thread: `/metrics`, `/livez`, `/readyz`, `/readyz/writes` and `/startupz`.
//!
//! It has its own small tokio runtime, so a scrape neither waits for a command nor delays one. Each
//! request reads the values that the other threads publish. No route changes the node.

mod after_sync;
mod catch_up;
mod facts;
pub(crate) mod health;
mod metrics;
mod search;
mod standby;

use std::convert::Infallible;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_wire::state::{NodeRole, VolumeState};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};

use self::health::Verdict;
use self::search::SearchFacts;
use crate::base::stats::Durations;
use crate::config::{Config, Name};
use crate::messages::shared::Shared;
use crate::messages::shared::report::Report;
use crate::net::listen::listen_at;

pub(crate) use self::health::Health;
pub(crate) use self::metrics::MetricsText;
pub use self::metrics::render_metrics;

/// Connections served at the same time; more are closed at once.
const CONNECTIONS_MAX: usize = 64;

/// A client that has not sent its request headers within this time is disconnected.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// A snapshot of everything that the endpoints report.
#[derive(Debug, Clone, Default)]
pub struct NodeFacts {
    /// What the probes report.
    pub health: Health,
    pub(crate) uptime_s: u64,
    pub(crate) used_bytes: u64,
    pub(crate) max_bytes: u64,
    pub(crate) clients: u64,
    pub(crate) clients_blocked: u64,
    pub(crate) clients_relayed: u64,
    pub(crate) connections_accepted: u64,
    pub(crate) connections_refused: u64,
    pub(crate) commands: u64,
    pub(crate) net_in_bytes: u64,
    pub(crate) net_out_bytes: u64,
    pub(crate) keys: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) expired: u64,
    pub(crate) evicted: u64,
    pub(crate) offset: u64,
    pub(crate) replicas: u64,
    pub(crate) slots_assigned: u64,
    pub(crate) slots_pfail: u64,
    pub(crate) slots_fail: u64,
    pub(crate) known_nodes: u64,
    pub(crate) cluster_size: u64,
    pub(crate) current_epoch: u64,
    pub(crate) config_epoch: u64,
    pub(crate) packets_sent: u64,
    pub(crate) packets_read: u64,
    pub(crate) packets_refused: u64,
    pub(crate) messages_lost: u64,
    pub(crate) migrations_running: u64,
    /// On a primary in durable mode: its in-sync copies, and how many it needs.
    pub copies: Option<(u32, u32)>,
    pub(crate) commit_seconds: Durations,
    /// The file system of the data directory, once it is measured.
    pub volume: Option<VolumeState>,
    pub(crate) max_clients: u64,
    pub(crate) resident_bytes: u64,
    pub(crate) system_bytes: u64,
    pub(crate) report: Arc<Report>,
    /// The lag of a replica that has not caught up since its sync.
    first_lag_bytes: Option<u64>,
    search: SearchFacts,
    standby: standby::StandbyFacts,
}

impl NodeFacts {
    fn is_replica(&self) -> bool {
        self.health.role == NodeRole::Replica
    }

    fn ready(&self) -> Verdict {
        self.health.ready()?;
        match self.first_lag_bytes {
            Some(bytes) => Err(format!("the replica is catching up: {bytes} bytes are left")),
            None => self.search.ready(),
        }
    }
}

/// The response for a path, unless there is no such route.
type Routes = dyn Fn(&str) -> Option<Response<Full<Bytes>>> + Send + Sync;

/// Serves at `admin-port`, when there is one.
pub(crate) fn start_for(shared: &Arc<Shared>) -> std::io::Result<()> {
    let (config, shared) = (shared.config.load(), Arc::clone(shared));
    let after_sync = Mutex::default();
    serve(&config, move |path| route(path, &|| facts::of(&shared, &after_sync, path == "/metrics")))
}

/// The same with other routes.
pub(crate) fn serve(
    config: &Config,
    routes: impl Fn(&str) -> Option<Response<Full<Bytes>>> + Send + Sync + 'static,
) -> std::io::Result<()> {
    let port = u16::try_from(config.int(Name::AdminPort)).unwrap_or(0);
    let routes: Arc<Routes> = Arc::new(routes);
    for listener in listen_at(config, port).map_err(std::io::Error::other)? {
        start(std::os::fd::OwnedFd::from(listener).into(), Arc::clone(&routes))?;
    }
    Ok(())
}

/// Serves on `listener` until the process ends.
fn start(listener: TcpListener, routes: Arc<Routes>) -> std::io::Result<()> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name("admin".to_owned()).spawn(move || {
        if let Err(error) = runtime.block_on(accept(listener, routes)) {
            tracing::error!("The admin port stopped serving: {error}");
        }
    })?;
    Ok(())
}

async fn accept(listener: TcpListener, routes: Arc<Routes>) -> std::io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let permits = Arc::new(tokio::sync::Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of descriptors, most likely: try again when some may be free.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let routes = Arc::clone(&routes);
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let answer = answer(&request, routes.as_ref());
                async move { Ok::<_, Infallible>(answer) }
            });
            // Errors on a client's connection are ignored.
            let _ = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_TIMEOUT)
                .max_buf_size(16 * 1024)
                .serve_connection(TokioIo::new(stream), service)
                .await;
            drop(permit);
        });
    }
}

fn answer(request: &Request<Incoming>, routes: &Routes) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return plain(
            StatusCode::METHOD_NOT_ALLOWED,
            "only GET and HEAD are supported\n".to_owned(),
        );
    }
    let not_found = || plain(StatusCode::NOT_FOUND, "not found\n".to_owned());
    routes(request.uri().path()).unwrap_or_else(not_found)
}

fn route(path: &str, facts: &impl Fn() -> NodeFacts) -> Option<Response<Full<Bytes>>> {
    Some(match path {
        "/metrics" => metrics_response(render_metrics(facts())),
        "/livez" => verdict(facts().health.alive()),
        "/readyz" => readiness(&facts()),
        "/readyz/writes" => {
            let facts = facts();
            verdict(facts.ready().and_then(|()| facts.health.ready_for_writes()))
        }
        "/startupz" => verdict(facts().health.started()),
        _ => return None,
    })
}

pub(crate) fn metrics_response(text: Result<String, std::fmt::Error>) -> Response<Full<Bytes>> {
    match text {
        Ok(text) => {
            let mut response = plain(StatusCode::OK, text);
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
            response
        }
        Err(error) => {
            let text = format!("failed to render the metrics: {error}\n");
            plain(StatusCode::INTERNAL_SERVER_ERROR, text)
        }
    }
}

fn readiness(facts: &NodeFacts) -> Response<Full<Bytes>> {
    match (facts.ready(), facts.health.degraded()) {
        (Ok(()), Some(reason)) => plain(StatusCode::OK, format!("degraded: {reason}\n")),
        (ready, _) => verdict(ready),
    }
}

pub(crate) fn verdict(verdict: Verdict) -> Response<Full<Bytes>> {
    match verdict {
        Ok(()) => plain(StatusCode::OK, "ok\n".to_owned()),
        Err(reason) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

fn plain(status: StatusCode, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;
    use holdfast_wire::state::BootState;

    fn get(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn each_path_answers_with_its_verdict_and_the_reason() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut facts = NodeFacts::default();
        facts.health.boot = BootState::Lame;
        start(listener, Arc::new(move |path| route(path, &|| facts.clone()))).unwrap();
        assert!(get(address, "/livez").starts_with("HTTP/1.1 200 "));
        assert!(get(address, "/startupz").starts_with("HTTP/1.1 200 "));
        let ready = get(address, "/readyz");
        assert!(ready.starts_with("HTTP/1.1 503 "), "{ready}");
        assert!(
            ready.ends_with("restarted without its data; a replica must take over\n"),
            "{ready}"
        );
        assert!(get(address, "/metrics").contains("\nredis_up 1\n"));
        assert!(get(address, "/nothing").starts_with("HTTP/1.1 404 "));
    }

    #[test]
    fn a_replica_that_builds_its_indexes_is_in_sync_but_not_ready() {
        let mut facts = NodeFacts::default();
        let health = &mut facts.health;
        (health.boot, health.role) = (BootState::Ready, NodeRole::Replica);
        (health.cluster_enabled, health.replica_in_sync) = (true, true);
        assert_eq!(facts.ready(), Ok(()));
        (facts.search.summary.backfills, facts.search.summary.backfill_percent) = (1, 42);
        facts.search.is_awaited = true;
        for path in ["/readyz", "/readyz/writes"] {
            let status = route(path, &|| facts.clone()).unwrap().status();
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        }
        let text = render_metrics(facts).unwrap();
        for line in
            ["holdfast_ready 0", "redis_master_link_up 1", "holdfast_search_backfill_ratio 0.42"]
        {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
    }
}
