//! TLS certificates and trusted CAs, and their reloading without a restart.
//!
//! The files named by the `tls-*` directives are read, validated together and published as one
//! value. A connection uses the value that was current when it started. A thread checks the files
//! every second, because Kubernetes renews a mounted Secret in place. An inconsistent set, such as
//! a new certificate with the old key, leaves the last valid one in effect.
//!
//! OpenSSL options that rustls lacks (`tls-ciphers`, DH parameters) are refused instead of ignored,
//! because whoever sets them intends to forbid something.
//!
//! Each set is also verified as peers will verify it ([`identity`]). A defective set replaces only
//! one that is no better. The node does start with it, since it has no other.
//!
//! Between nodes, the chain and the validity dates are always checked. The name is checked only if
//! the peer has announced one, because pod addresses change ([`verify`]).

mod identity;
mod sessions;
mod verify;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwapOption;
use holdfast_wire::state::CertificateState;
use holdfast_wire::trust::TrustState;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use self::identity::{Certificate, Identity, Uses};
use crate::config::{Config, Directive, Name, secrets};

/// Why the files cannot be used. Each message names the directive.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A directive is needed and empty.
    #[error("No {0} configured!")]
    Missing(&'static str),
    /// A file cannot be read or holds something else.
    #[error("Failed to load {directive} {path}: {reason}")]
    File {
        /// Which directive names it.
        directive: &'static str,
        /// Which file.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The parts do not fit together.
    #[error("Failed to use {what}: {reason}")]
    Unfit {
        /// Which parts.
        what: &'static str,
        /// Why not.
        reason: String,
    },
    /// The files can be loaded, but whoever verifies the certificate will reject it.
    #[error("{0}")]
    Rejected(String),
}

/// Whether clients must present a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientAuth {
    Needed,
    Optional,
    Ignored,
}

/// What the directives say.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Settings {
    certificate: PathBuf,
    key: PathBuf,
    client_certificate: PathBuf,
    client_key: PathBuf,
    authorities: PathBuf,
    authorities_folder: PathBuf,
    proof: ClientAuth,
    peers: bool,
    checks_names: bool,
    old_protocol: bool,
    new_protocol: bool,
    own_order: bool,
    /// The session cache's size and timeout in seconds. `None` disables it.
    sessions: Option<(usize, u64)>,
    uses: Uses,
}

impl Settings {
    fn of(config: &Config) -> Self {
        let path = |name| PathBuf::from(config.text(name));
        let or = |path: PathBuf, other: &Path| {
            if path.as_os_str().is_empty() { other.to_owned() } else { path }
        };
        let (certificate, key) = (path(Name::TlsCertFile), path(Name::TlsKeyFile));
        let protocols = config.text(Name::TlsProtocols).to_ascii_lowercase();
        let speaks = |version: &str| {
            protocols.is_empty() || protocols.split_whitespace().any(|token| token == version)
        };
        Settings {
            client_certificate: or(path(Name::TlsClientCertFile), &certificate),
            client_key: or(path(Name::TlsClientKeyFile), &key),
            certificate,
            key,
            authorities: path(Name::TlsCaCertFile),
            authorities_folder: path(Name::TlsCaCertDir),
            proof: match config.text(Name::TlsAuthClients) {
                "no" => ClientAuth::Ignored,
                "optional" => ClientAuth::Optional,
                _ => ClientAuth::Needed,
            },
            peers: config.yes(Name::TlsReplication) || is_accepted_on_bus(config),
            checks_names: config.yes(Name::TlsPeerNameCheck),
            old_protocol: speaks("tlsv1.2"),
            new_protocol: speaks("tlsv1.3"),
            own_order: config.yes(Name::TlsPreferServerCiphers),
            sessions: config.yes(Name::TlsSessionCaching).then(|| {
                let seconds = config.size(Name::TlsSessionCacheTimeout) as u64;
                (config.size(Name::TlsSessionCacheSize), seconds)
            }),
            uses: Uses::of(config),
        }
    }

    /// The modification time and size of each file, or `None` if unreadable. Files in the CA
    /// directory are included, because rewriting one does not change the directory.
    fn stamps(&self) -> Vec<Option<(SystemTime, u64)>> {
        let stamp = |path: &PathBuf| {
            let meta = std::fs::metadata(path).ok()?;
            Some((meta.modified().ok()?, meta.len()))
        };
        let named = [
            &self.certificate,
            &self.key,
            &self.client_certificate,
            &self.client_key,
            &self.authorities,
            &self.authorities_folder,
        ];
        let inside = self.files_in_folder().unwrap_or_default();
        named.into_iter().chain(&inside).map(stamp).collect()
    }

    /// The files of `tls-ca-cert-dir`, in the order of their names.
    fn files_in_folder(&self) -> std::io::Result<Vec<PathBuf>> {
        if self.authorities_folder.as_os_str().is_empty() {
            return Ok(Vec::new());
        }
        let entries = std::fs::read_dir(&self.authorities_folder)?;
        let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
        let mut files: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
        files.sort();
        Ok(files)
    }
}

/// What new connections use.
#[derive(Debug)]
pub struct Contexts {
    /// For inbound client connections.
    pub server: Arc<ServerConfig>,
    /// For inbound bus connections, which always require a certificate.
    pub bus: Arc<ServerConfig>,
    /// For outbound connections: to the primary, on the bus, and for migrations.
    pub client: Arc<ClientConfig>,
    /// The certificate presented to clients.
    pub shown: Option<CertificateState>,
    /// Which CAs it trusts and depends on, where nodes speak TLS to each other.
    pub trust: Option<TrustState>,
    /// SHA-256 of the CA file, by which the operator sees that a change has arrived.
    pub ca_digest: String,
    identity: Identity,
    settings: Settings,
    stamps: Vec<Option<(SystemTime, u64)>>,
}

/// The contexts in force.
#[derive(Debug, Default)]
pub struct Tls {
    contexts: ArcSwapOption<Contexts>,
    revision: AtomicU64,
    /// What is wrong with the files as they are now.
    fault: ArcSwapOption<String>,
}

/// True if any listener or connection of this node uses TLS.
pub(crate) fn is_wanted(config: &Config) -> bool {
    config.int(Name::TlsPort) != 0
        || config.yes(Name::TlsReplication)
        || config.yes(Name::TlsCluster)
}

/// True if other nodes may open TLS links to this node's bus.
fn is_accepted_on_bus(config: &Config) -> bool {
    config.yes(Name::TlsCluster) || config.yes(Name::TlsTransition)
}

/// True when a change of this directive changes the contexts.
pub(crate) fn concerns(directive: &Directive) -> bool {
    directive.name.starts_with("tls-")
}

/// The name against which another node's certificate is verified: its announced host name, or else
/// its IP address, which disables the name check.
pub(crate) fn server_name(hostname: &str, ip: IpAddr) -> ServerName<'static> {
    ServerName::try_from(hostname.to_owned()).unwrap_or_else(|_| ServerName::from(ip))
}

impl Tls {
    /// The current contexts. `None` while TLS is not used.
    pub fn contexts(&self) -> Option<Arc<Contexts>> {
        self.contexts.load_full()
    }

    /// What is wrong with the files as they are now; empty when nothing is.
    pub(crate) fn fault(&self) -> String {
        self.fault.load().as_deref().cloned().unwrap_or_default()
    }

    /// How often contexts were applied: 1 after startup, and one more for each reload.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Relaxed)
    }

    /// Loads and applies all configured files, or changes nothing.
    pub fn apply(&self, config: &Config) -> Result<(), TlsError> {
        if !is_wanted(config) {
            self.contexts.store(None);
            self.report(None);
            return Ok(());
        }
        self.put(Contexts::load(Settings::of(config))?)
    }

    /// Applies a set unless the current one is better.
    fn put(&self, fresh: Contexts) -> Result<(), TlsError> {
        let (uses, now) = (&fresh.settings.uses, UnixTime::now());
        let rejection = fresh.identity.check(uses, now).err();
        if let Some(current) = self.contexts() {
            let standing = current.identity.check(uses, now).err().map(|found| found.severity);
            if let Some(worse) = rejection.as_ref().filter(|new| standing < Some(new.severity)) {
                return Err(TlsError::Rejected(worse.message.clone()));
            }
            let trusts = current.trust.as_ref().zip(fresh.trust.as_ref());
            if trusts.is_some_and(|(former, new)| former.conflicts_with(new)) {
                tracing::warn!(
                    "The CA was replaced in one step: new connections to other nodes fail until \
                     they have the new files too. Trust both CAs first to avoid this."
                );
            }
        }
        self.contexts.store(Some(Arc::new(fresh)));
        self.revision.fetch_add(1, Relaxed);
        self.report(rejection.map(|found| found.message));
        Ok(())
    }

    /// Logs a fault once, not every second.
    fn report(&self, fault: Option<String>) {
        if let Some(fault) = fault.as_ref().filter(|fault| **fault != self.fault()) {
            tracing::warn!("{fault}.");
        }
        self.fault.store(fault.map(Arc::new));
    }

    /// Loads what has changed on disk. A fault is checked again each time, since it can end by
    /// itself: a certificate becomes valid, or the files are restored.
    pub(crate) fn refresh(&self, config: &Config) {
        let Some(current) = self.contexts() else { return };
        // The announced hostname can change without any `tls-*` directive.
        let uses = Uses::of(config);
        if current.settings.stamps() != current.stamps {
            let settings = Settings { uses, ..current.settings.clone() };
            match Contexts::load(settings).and_then(|fresh| self.put(fresh)) {
                Ok(()) => {
                    tracing::info!("Reloaded the TLS certificates, revision {}.", self.revision());
                }
                Err(error) => {
                    self.report(Some(format!(
                        "{error}. The last valid certificates remain in effect"
                    )));
                }
            }
        } else if self.fault.load().is_some() || uses != current.settings.uses {
            let rejection = current.identity.check(&uses, UnixTime::now()).err();
            self.report(rejection.map(|found| found.message));
        }
    }
}

impl Contexts {
    fn load(settings: Settings) -> Result<Self, TlsError> {
        // Taken before the files are read, so that the next check sees a concurrent change.
        let stamps = settings.stamps();
        let provider = Arc::new(holdfast_pki::provider());
        let ca_file = crate::config::file::read_secret(&settings.authorities);
        let ca_digest = ca_file.map_or_default(|pem| secrets::hash(pem.as_bytes()));
        let roots = Arc::new(authorities(&settings)?);
        let identity = Identity::load(&settings, Arc::clone(&roots))?;
        let serving = |proof| server_config(&settings, &identity.server, proof, &provider, &roots);
        let server = Arc::new(serving(settings.proof)?);
        let bus = if settings.peers && settings.proof != ClientAuth::Needed {
            Arc::new(serving(ClientAuth::Needed)?)
        } else {
            Arc::clone(&server)
        };
        let chain = &identity.server.chain;
        let shown = chain.describe().ok();
        let trust = settings.peers.then(|| chain.trust(&roots, UnixTime::now()));
        let client = Arc::new(client_config(&settings, &identity.client, &provider, roots)?);
        Ok(Contexts { server, bus, client, shown, trust, ca_digest, identity, settings, stamps })
    }
}

fn versions(settings: &Settings) -> Vec<&'static SupportedProtocolVersion> {
    let mut all = Vec::new();
    all.extend(settings.new_protocol.then_some(&TLS13));
    all.extend(settings.old_protocol.then_some(&TLS12));
    all
}

fn unfit(what: &'static str) -> impl FnOnce(rustls::Error) -> TlsError {
    move |error| TlsError::Unfit { what, reason: error.to_string() }
}

fn server_config(
    settings: &Settings,
    certificate: &Certificate,
    proof: ClientAuth,
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&versions(settings))
        .map_err(unfit("tls-protocols"))?;
    let builder = if proof == ClientAuth::Ignored {
        builder.with_no_client_auth()
    } else {
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
        let verifier = match proof {
            ClientAuth::Optional => verifier.allow_unauthenticated(),
            ClientAuth::Needed | ClientAuth::Ignored => verifier,
        };
        let verifier = verifier.build().map_err(|error| TlsError::Unfit {
            what: "tls-ca-cert-file for clients' certificates",
            reason: error.to_string(),
        })?;
        builder.with_client_cert_verifier(verifier)
    };
    let mut config = builder.with_cert_resolver(certificate.resolver());
    config.ignore_client_order = settings.own_order;
    if let Some((count_max, seconds)) = settings.sessions {
        let sessions = sessions::Sessions::new(count_max, Duration::from_secs(seconds));
        config.session_storage = Arc::new(sessions);
    } else {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

fn client_config(
    settings: &Settings,
    certificate: &Certificate,
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&versions(settings))
        .map_err(unfit("tls-protocols"))?;
    let builder = if roots.is_empty() {
        // Without a CA no peer can be trusted, and this node opens no TLS connection.
        builder.with_root_certificates(roots)
    } else {
        let verifier = verify::PeerVerifier::new(roots, provider, settings.checks_names)?;
        builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
    };
    Ok(builder.with_client_cert_resolver(certificate.resolver()))
}

/// The CA certificates that this node trusts.
fn authorities(settings: &Settings) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let mut files = Vec::new();
    if !settings.authorities.as_os_str().is_empty() {
        files.push(("tls-ca-cert-file", settings.authorities.clone()));
    }
    let inside = settings.files_in_folder().map_err(|error| TlsError::File {
        directive: "tls-ca-cert-dir",
        path: settings.authorities_folder.display().to_string(),
        reason: error.to_string(),
    })?;
    files.extend(inside.into_iter().map(|path| ("tls-ca-cert-dir", path)));
    for (directive, path) in files {
        for certificate in certificates(directive, &path)? {
            roots.add(certificate).map_err(|error| TlsError::File {
                directive,
                path: path.display().to_string(),
                reason: error.to_string(),
            })?;
        }
    }
    let is_needed = settings.peers || settings.proof != ClientAuth::Ignored;
    if is_needed && roots.is_empty() {
        return Err(TlsError::Missing(
            "tls-ca-cert-file or tls-ca-cert-dir, which tls-cluster, tls-replication and \
             tls-auth-clients need,",
        ));
    }
    Ok(roots)
}

fn certificates(
    directive: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    if path.as_os_str().is_empty() {
        return Err(TlsError::Missing(directive));
    }
    let failed =
        |reason: String| TlsError::File { directive, path: path.display().to_string(), reason };
    let pem = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let all = all.map_err(|error| failed(error.to_string()))?;
    if all.is_empty() {
        return Err(failed("it contains no certificate".to_owned()));
    }
    Ok(all)
}

fn private_key(directive: &'static str, path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    if path.as_os_str().is_empty() {
        return Err(TlsError::Missing(directive));
    }
    PrivateKeyDer::from_pem_file(path).map_err(|error| TlsError::File {
        directive,
        path: path.display().to_string(),
        reason: error.to_string(),
    })
}

#[cfg(test)]
mod tests;
