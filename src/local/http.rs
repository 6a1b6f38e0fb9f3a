//! The HTTP server of the embedded API: TLS on loopback, a bearer token, and one task per
//! connection.
//!
//! `route.rs` parses requests, `respond.rs` answers them, and `stream.rs` streams watches.

mod media;
mod respond;
mod route;
mod stream;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::api::Api;

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// The state shared by all requests.
#[derive(Debug)]
pub struct Server {
    /// The store behind it.
    pub api: Api,
    /// The bearer token that requests must present.
    pub token: String,
    /// Folder of the containers' logs.
    pub logs: PathBuf,
}

/// Serves until the task is dropped.
pub async fn serve(listener: TcpListener, tls: TlsAcceptor, server: Arc<Server>) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => {
                tokio::spawn(connection(socket, peer, tls.clone(), Arc::clone(&server)));
            }
            Err(e) => {
                // Usually out of file descriptors. Closing connections will free some.
                tracing::warn!(error = %e, "The embedded API could not accept a connection.");
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    }
}

async fn connection(socket: TcpStream, peer: SocketAddr, tls: TlsAcceptor, server: Arc<Server>) {
    // Without it, a reply in two parts only takes longer.
    _ = socket.set_nodelay(true);
    let stream = match tls.accept(socket).await {
        Ok(stream) => stream,
        Err(e) => {
            tracing::debug!(%peer, error = %e, "A TLS handshake with the embedded API failed.");
            return;
        }
    };
    let service = service_fn(move |request: Request<Incoming>| {
        let server = Arc::clone(&server);
        async move { Ok::<Response<Body>, Infallible>(respond::answer(&server, request).await) }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(e) = served {
        tracing::debug!(%peer, error = %e, "A connection to the embedded API failed.");
    }
}
