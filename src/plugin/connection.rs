//! Connects to a node of any Redis Cluster, with user, password and TLS. The options match those of
//! `redis-cli`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use redis::{Cmd, Value};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use crate::runtime::link::exchange;

/// Why the connection options cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum OptionError {
    #[error("--user requires a password in REDISCLI_AUTH")]
    NoPassword,
    #[error("--key: {0}")]
    Key(pem::Error),
    #[error("--tls: {0}")]
    Tls(tokio_rustls::rustls::Error),
    #[error("--cert with --key: {0}")]
    KeyPair(tokio_rustls::rustls::Error),
    #[error("failed to read {0} {1}: {2}")]
    Unreadable(&'static str, PathBuf, pem::Error),
}

/// Why a node gave no usable reply.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error("the pod does not exist")]
    NoPod,
    #[error("the pod has no IP address")]
    NoAddress,
    #[error("failed to start kubectl port-forward: {0}")]
    ForwardStart(std::io::Error),
    #[error("kubectl port-forward has no output")]
    ForwardSilent,
    #[error("kubectl port-forward failed: {0}")]
    ForwardFailed(String),
    #[error("kubectl port-forward printed {0:?}")]
    ForwardOutput(String),
    #[error("kubectl port-forward timed out")]
    ForwardTimeout,
    #[error("timed out")]
    Timeout,
    #[error("no answer within {0} s")]
    NodeTimeout(u64),
    #[error("the limit of {0} s for all nodes was reached")]
    TotalTimeout(u64),
    #[error("unreadable HOLDFAST STATE: {0}")]
    UnreadableState(serde_json::Error),
    #[error("unexpected reply to {0}: {1:?}")]
    UnexpectedReply(String, Value),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Name(#[from] tokio_rustls::rustls::pki_types::InvalidDnsNameError),
    #[error(transparent)]
    Redis(#[from] redis::RedisError),
    #[error(transparent)]
    Api(#[from] super::PluginError),
}

/// How to connect and authenticate.
#[derive(Args)]
pub(super) struct ConnectOptions {
    /// User to authenticate as. Defaults to `default`.
    #[arg(long, requires = "address")]
    user: Option<String>,
    /// Connect with TLS. Nodes that announce an IP address are verified against the host in
    /// `--address`.
    #[arg(long, requires = "address")]
    tls: bool,
    /// CA certificates to trust, in PEM format. Defaults to the system's.
    #[arg(long, requires = "tls", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Client certificate, in PEM format.
    #[arg(long, requires = "tls", requires = "key", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate, in PEM format.
    #[arg(long, requires = "cert", value_name = "FILE")]
    key: Option<PathBuf>,
}

/// The credentials and TLS settings for connecting to nodes.
pub(super) struct Connector {
    /// The arguments of AUTH. Empty to skip AUTH.
    login: Vec<String>,
    /// Includes the server name to verify for nodes that announce no hostname.
    tls: Option<(TlsConnector, String)>,
}

trait Transport: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Transport for T {}

/// An authenticated connection.
pub(super) struct Connection(Box<dyn Transport>);

impl Connector {
    /// Without TLS.
    pub(super) fn plain(user: &str, password: &str) -> Self {
        Self { login: vec![user.to_owned(), password.to_owned()], tls: None }
    }

    /// For the cluster of the node at `address`. The error names the option that is wrong.
    pub(super) fn of(
        options: &ConnectOptions,
        address: &str,
        password: Option<String>,
    ) -> Result<Self, OptionError> {
        if options.user.is_some() && password.is_none() {
            return Err(OptionError::NoPassword);
        }
        let tls = options.tls.then(|| tls_connector(options)).transpose()?;
        let tls = tls.map(|connector| (connector, host_of(address).to_owned()));
        Ok(Self { login: options.user.iter().cloned().chain(password).collect(), tls })
    }

    /// Connects to `HOST:PORT` and logs in.
    pub(super) async fn open(&self, address: &str) -> Result<Connection, QueryError> {
        let stream = TcpStream::connect(address).await?;
        let mut connection = match &self.tls {
            None => Connection(Box::new(stream)),
            Some((connector, first)) => {
                let host = host_of(address);
                let is_address = |host: &str| host.parse::<IpAddr>().is_ok();
                let name = if is_address(host) && !is_address(first) { first } else { host };
                let name = ServerName::try_from(name.to_owned())?;
                Connection(Box::new(connector.connect(name, stream).await?))
            }
        };
        if !self.login.is_empty() {
            connection.ask(redis::cmd("AUTH").arg(&self.login)).await?;
        }
        Ok(connection)
    }
}

impl Connection {
    /// Sends one command and returns its reply. An error reply becomes `Err`.
    pub(super) async fn ask(&mut self, cmd: &Cmd) -> Result<Value, QueryError> {
        let reply = exchange(&mut self.0, &cmd.get_packed_command()).await;
        Ok(reply?.extract_error()?)
    }
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn tls_connector(options: &ConnectOptions) -> Result<TlsConnector, OptionError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &options.cacert {
        Some(path) => certificates("--cacert", path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    let builder = holdfast_pki::client(roots).map_err(OptionError::Tls)?;
    let config = match (&options.cert, &options.key) {
        (Some(cert), Some(key)) => {
            let key = PrivateKeyDer::from_pem_file(key).map_err(OptionError::Key)?;
            let config = builder.with_client_auth_cert(certificates("--cert", cert)?, key);
            config.map_err(OptionError::KeyPair)?
        }
        _ => builder.with_no_client_auth(),
    };
    Ok(Arc::new(config).into())
}

fn certificates(
    option: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, OptionError> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(|e| OptionError::Unreadable(option, path.to_owned(), e))
}
