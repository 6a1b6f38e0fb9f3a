//! Runs `holdfast run` as a process, behind a relay that counts its requests and injects faults.
//!
//! Requests for the Lease are neither counted nor disturbed.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use kube::client::Body;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

type Answer = Result<Response<UnsyncBoxBody<Bytes, kube::Error>>, &'static str>;

#[derive(Clone, Copy)]
enum Fault {
    Refused(u16),
    RequestLost,
    ReplyLost,
}

const FAULTS: [Fault; 8] = [
    Fault::Refused(409),
    Fault::Refused(404),
    Fault::Refused(422),
    Fault::Refused(429),
    Fault::Refused(500),
    Fault::Refused(503),
    Fault::RequestLost,
    Fault::ReplyLost,
];

/// A watched namespace that was deleted with its Role, so every request there is forbidden. That
/// must not stop the operator from reconciling clusters in other namespaces.
const GONE: &str = "gone";

/// A faulty watch delivers this many events, each with this delay, and then expires.
const SPOILED_WATCH: (usize, Duration) = (20, Duration::from_millis(50));

#[derive(Default)]
pub(crate) struct Relay {
    pub(crate) reads: AtomicUsize,
    pub(crate) writes: AtomicUsize,
    pub(crate) faults: AtomicUsize,
    /// When set, a quarter of the writes fail and watches are faulty.
    pub(crate) is_failing: AtomicBool,
    /// Refuses each request with the first text in its URI and the second in its body.
    pub(crate) refuses: Mutex<Option<[&'static str; 2]>>,
    /// Not even [`GONE`] is forbidden.
    pub(crate) has_every_namespace: bool,
    /// Never answers a request with this text in its URI.
    pub(crate) stalls: Option<&'static str>,
}

impl Relay {
    /// Serves on loopback, at the address that it returns.
    pub(crate) async fn listen(self: Arc<Self>, api: kube::Client) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                socket.set_nodelay(true).unwrap();
                let (relay, api) = (Arc::clone(&self), api.clone());
                let pass = move |request| Arc::clone(&relay).pass(api.clone(), request);
                let pass = hyper::service::service_fn(pass);
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), pass));
            }
        });
        address
    }

    async fn pass(self: Arc<Self>, api: kube::Client, request: Request<Incoming>) -> Answer {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map_err(|_| "the operator is gone")?.to_bytes();
        let (uri, is_failing) = (head.uri.to_string(), self.is_failing.load(Relaxed));
        let (mut fault, refuses) = (None, *self.refuses.lock().unwrap());
        if self.stalls.is_some_and(|text| uri.contains(text)) {
            self.faults.fetch_add(1, Relaxed);
            return std::future::pending().await;
        } else if !self.has_every_namespace && uri.contains(&format!("/namespaces/{GONE}/")) {
            fault = Some(Fault::Refused(403));
        } else if let Some([in_uri, in_body]) = refuses
            && uri.contains(in_uri)
            && String::from_utf8_lossy(&body).contains(in_body)
        {
            self.faults.fetch_add(1, Relaxed);
            fault = Some(Fault::Refused(503));
        } else if !uri.contains("/leases") {
            let is_write = head.method != Method::GET;
            let number = if is_write { &self.writes } else { &self.reads }.fetch_add(1, Relaxed);
            // Not every fourth write, which could hit the same step of every reconcile.
            if is_failing && is_write && number * number % 97 < 24 {
                fault = Some(FAULTS[self.faults.fetch_add(1, Relaxed) % FAULTS.len()]);
            }
        }
        match fault {
            Some(Fault::Refused(code)) => {
                let body = Body::from(failure(code).to_string().into_bytes()).boxed_unsync();
                return Ok(Response::builder().status(code).body(body).unwrap());
            }
            Some(Fault::RequestLost) => return Err("lost"),
            _ => {}
        }
        let reply = api.send(Request::from_parts(head, body.into())).await.map_err(|_| "no API")?;
        match fault {
            Some(_) => Err("lost"),
            None if is_failing && uri.contains("watch=true") => Ok(reply.map(spoil)),
            None => Ok(reply.map(BodyExt::boxed_unsync)),
        }
    }
}

fn failure(code: u16) -> serde_json::Value {
    json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code,
        "message": "on purpose", "reason": "OnPurpose"})
}

fn spoil(events: Body) -> UnsyncBoxBody<Bytes, kube::Error> {
    let (count, delay) = SPOILED_WATCH;
    let late = BodyStream::new(events).take(count).then(move |frame| async move {
        tokio::time::sleep(delay).await;
        frame
    });
    let gone = format!("{}\n", json!({"type": "ERROR", "object": failure(410)}));
    StreamBody::new(late.chain(stream::iter([Ok(Frame::data(gone.into()))]))).boxed_unsync()
}

/// The operator binary as shipped, if `HOLDFAST_OPERATOR` names it. The test binary also contains
/// the embedded Kubernetes and the node.
pub(crate) fn shipped() -> Option<OsString> {
    std::env::var_os("HOLDFAST_OPERATOR")
}

pub(crate) struct Operator {
    process: Child,
    command: Command,
}

impl Operator {
    /// Starts the operator and writes its kubeconfig to `folder`.
    pub(crate) async fn start(api: kube::Client, relay: &Arc<Relay>, folder: &Path) -> Self {
        Self::start_at(Arc::clone(relay).listen(api).await, folder)
    }

    /// Like `start`, with the API server at `address`.
    pub(crate) fn start_at(address: SocketAddr, folder: &Path) -> Self {
        Self::start_with(address, folder, "")
    }

    /// Like `start_at`, with further flags.
    pub(crate) fn start_with(address: SocketAddr, folder: &Path, flags: &str) -> Self {
        let server = format!("http://{address}");
        let kubeconfig = json!({
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": server}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        });
        let file = folder.join("relay");
        std::fs::write(&file, kubeconfig.to_string()).unwrap();
        // Some container runtimes start a process with this limit.
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", r#"ulimit -Sn 1024 && exec "$0" "$@""#])
            .arg(shipped().unwrap_or_else(|| crate::HOLDFAST.into()))
            .args(["run", "--http-address=127.0.0.1:0", "--log-level=holdfast=error"])
            .args(["--watch-namespace", GONE, "--watch-namespace", "default"])
            .args(flags.split_whitespace())
            .env_clear();
        command.env("KUBECONFIG", file).env("POD_NAME", "operator");
        command.stdout(Stdio::null()).kill_on_drop(true);
        Self { process: command.spawn().unwrap(), command }
    }

    /// Kills the operator with SIGKILL and starts a new process.
    pub(crate) fn crash(&mut self) {
        self.process.start_kill().unwrap();
        self.process = self.command.spawn().unwrap();
    }

    /// Restarts the operator with a further argument.
    pub(crate) fn restart_with(&mut self, argument: &str) {
        self.command.arg(argument);
        self.crash();
    }

    /// The numbers after `name` in a file of `/proc/PID`.
    pub(crate) fn figures(&self, file: &str, name: &str) -> Vec<f64> {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.process.id().unwrap()));
        let rest = text.as_ref().unwrap().split_once(name).unwrap().1;
        rest.split_whitespace().filter_map(|number| number.parse().ok()).collect()
    }

    /// User and system time, which the kernel counts in hundredths.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        self.figures("stat", ")")[10..12].iter().sum::<f64>() / 100.0
    }

    /// A memory figure from `/proc/PID/status`, such as `VmRSS`.
    pub(crate) fn memory_mib(&self, name: &str) -> f64 {
        self.figures("status", name)[0] / 1024.0
    }
}
