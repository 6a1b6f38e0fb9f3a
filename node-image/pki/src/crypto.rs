//! The cryptography of every TLS connection that Holdfast's programs configure.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::{ClientConfig, ConfigBuilder, Error, RootCertStore};

/// ring's algorithms. X25519 comes first, whatever rustls prefers: P-384 costs both ends several
/// times the CPU time, on the threads that also serve commands.
#[expect(deprecated, reason = "the provider with post-quantum algorithms would double the binary")]
pub fn provider() -> CryptoProvider {
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    CryptoProvider { kx_groups, ..ring::default_provider() }
}

/// Begins the configuration of a TLS 1.2 and 1.3 client that trusts these CAs.
pub fn client(roots: RootCertStore) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots))
}
