//! Verifies a node's certificate the way its peers will, before a peer has to reject it.
//!
//! The node runs these checks whenever it loads its files, and the operator runs them on the
//! Secret. The verdict on a chain comes from the rustls verifiers that real handshakes use; this
//! crate adds the explanation. It does no I/O and takes the time as an argument.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod crypto;
mod defect;

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::state::CertificateState;
use holdfast_wire::trust::TrustState;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, TrustAnchor};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error};
use x509_parser::prelude::{FromDer, X509Certificate};

pub use crypto::{client, provider};
pub use defect::Defect;
pub use rustls::RootCertStore;
pub use rustls::pki_types::UnixTime;

/// A leaf certificate and the intermediates that are sent with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    leaf: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
}

fn malformed(what: &'static str, reason: impl ToString) -> Defect {
    Defect::Malformed { what, reason: reason.to_string() }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Defect> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, parsed)| parsed).map_err(|error| malformed("the certificate", error))
}

/// The CAs in a PEM file; at least one.
pub fn roots_from_pem(pem: &[u8]) -> Result<RootCertStore, Defect> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| malformed("the CA file", error))?;
        roots.add(certificate).map_err(|error| malformed("the CA file", error))?;
    }
    if roots.is_empty() { Err(malformed("the CA file", "no certificate found")) } else { Ok(roots) }
}

impl Chain {
    /// From certificates in the order in which they are sent, the leaf first.
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Defect> {
        let mut all = certificates.into_iter();
        let leaf = all.next().ok_or_else(|| malformed("the certificate", "none found"))?;
        match parse(&leaf)?.version().0.saturating_add(1) {
            3 => Ok(Self { leaf, intermediates: all.collect() }),
            version => Err(Defect::OldVersion(version)),
        }
    }

    /// From a PEM file.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Defect> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        Self::new(all.map_err(|error| malformed("the certificate", error))?)
    }

    /// Serial number and expiry of the leaf.
    pub fn describe(&self) -> Result<CertificateState, Defect> {
        let leaf = parse(&self.leaf)?;
        let not_after_ms = leaf.validity().not_after.timestamp().saturating_mul(1000);
        Ok(CertificateState { serial: format!("{:x}", leaf.tbs_certificate.serial), not_after_ms })
    }

    /// The chain with its private key, as rustls presents it.
    pub fn with_key(&self, key: PrivateKeyDer<'static>) -> Result<CertifiedKey, Defect> {
        let signer = provider().key_provider.load_private_key(key);
        let all = std::iter::once(&self.leaf).chain(&self.intermediates).cloned().collect();
        let certified = CertifiedKey::new(all, signer.map_err(|_| Defect::UnsupportedKey)?);
        match certified.keys_match() {
            Ok(()) => Ok(certified),
            Err(Error::InconsistentKeys(_)) => Err(Defect::KeyMismatch),
            Err(error) => Err(Defect::Other(error.to_string())),
        }
    }

    /// Checks that a PEM file holds the leaf's private key.
    pub fn check_key(&self, pem: &[u8]) -> Result<(), Defect> {
        // The parser's message can quote a line of the file.
        let key = PrivateKeyDer::from_pem_slice(pem);
        self.with_key(key.map_err(|_| malformed("the private key", "none found"))?).map(drop)
    }

    /// Checks what every verifying client requires, whichever TLS library and CAs it has: the
    /// leaf's dates and its usage.
    pub fn check_for_clients(&self, now: UnixTime) -> Result<(), Defect> {
        let leaf = parse(&self.leaf)?;
        let [from, until] = [leaf.validity().not_before, leaf.validity().not_after].map(|time| {
            UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().max(0) as u64))
        });
        if now > until {
            return Err(Defect::Expired(until));
        }
        if now < from {
            return Err(Defect::NotYetValid(from));
        }
        match leaf.extended_key_usage() {
            Ok(Some(usage)) if !usage.value.server_auth && !usage.value.any => {
                Err(Defect::MissingUsage("serverAuth"))
            }
            _ => Ok(()),
        }
    }

    /// Verifies the chain as a connecting node verifies a server, except for the hostname.
    pub fn verify_as_server(&self, roots: &RootCertStore, now: UnixTime) -> Result<(), Defect> {
        let algorithms = provider().signature_verification_algorithms.all;
        let verdict = ParsedCertificate::try_from(&self.leaf).and_then(|leaf| {
            let intermediates = &self.intermediates;
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms)
        });
        verdict.map_err(|error| self.explain(error, "serverAuth"))
    }

    /// Verifies the chain as an accepting node verifies a client.
    pub fn verify_as_client(
        &self,
        roots: &Arc<RootCertStore>,
        now: UnixTime,
    ) -> Result<(), Defect> {
        let provider = Arc::new(provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider);
        let verifier = verifier.build().map_err(|error| malformed("the CA file", error))?;
        let verdict = verifier.verify_client_cert(&self.leaf, &self.intermediates, now);
        verdict.map(drop).map_err(|error| self.explain(error, "clientAuth"))
    }

    /// Checks the leaf against an announced hostname. Peers compare DNS names only, so anything
    /// else passes.
    pub fn verify_name(&self, hostname: &str) -> Result<(), Defect> {
        let Ok(name @ ServerName::DnsName(_)) = ServerName::try_from(hostname) else {
            return Ok(());
        };
        let verdict = ParsedCertificate::try_from(&self.leaf)
            .and_then(|leaf| verify_server_name(&leaf, &name));
        verdict.map_err(|_| Defect::WrongName(hostname.to_owned()))
    }

    /// Fingerprints of these CAs, and of those among them that the chain leads to.
    pub fn trust(&self, roots: &RootCertStore, now: UnixTime) -> TrustState {
        let is_issuer = |anchor: &&TrustAnchor<'static>| {
            self.verify_as_server(&RootCertStore { roots: vec![(*anchor).clone()] }, now).is_ok()
        };
        TrustState {
            trusted: roots.roots.iter().map(fingerprint).collect(),
            issuers: roots.roots.iter().filter(is_issuer).map(fingerprint).collect(),
        }
    }

    fn explain(&self, error: Error, usage: &'static str) -> Defect {
        use CertificateError as E;
        let Error::InvalidCertificate(error) = error else {
            return Defect::Other(error.to_string());
        };
        let last = parse(self.intermediates.last().unwrap_or(&self.leaf));
        let issuer = last.map_or_default(|last| last.issuer().to_string());
        match error {
            E::ExpiredContext { not_after, .. } => Defect::Expired(not_after),
            E::NotValidYetContext { not_before, .. } => Defect::NotYetValid(not_before),
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => Defect::MissingUsage(usage),
            E::UnknownIssuer => Defect::UnknownIssuer(issuer),
            E::BadSignature => Defect::BadSignature(issuer),
            E::UnsupportedSignatureAlgorithmContext { .. }
            | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                Defect::UnsupportedSignature
            }
            _ if parse(&self.leaf).is_ok_and(|leaf| leaf.is_ca()) => Defect::CaAsLeaf,
            error => Defect::Other(error.to_string()),
        }
    }
}

/// Identifies a CA by its name and key, which stay the same when its certificate is renewed. It
/// is only compared for diagnosis and grants nothing, so 64 bits are enough.
fn fingerprint(anchor: &TrustAnchor<'_>) -> String {
    let identity = [anchor.subject.as_ref(), anchor.subject_public_key_info.as_ref()].concat();
    let digest = ring::digest::digest(&ring::digest::SHA256, &identity);
    let prefix = digest.as_ref().first_chunk().copied().unwrap_or_default();
    format!("{:016x}", u64::from_be_bytes(prefix))
}

#[cfg(test)]
mod tests;
