//! What can be wrong with a certificate, and the remedy.
//!
//! Messages contain no current time, so that a repeated check gives the same text.

use rustls::pki_types::UnixTime;
use x509_parser::time::ASN1Time;

/// Why a certificate cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    /// Not a certificate or key at all.
    #[error("{what} cannot be parsed ({reason}); provide it in PEM format, unencrypted")]
    Malformed {
        /// Which part.
        what: &'static str,
        /// The parser's message.
        reason: String,
    },
    /// X.509 version 1 or 2.
    #[error(
        "a certificate is X.509 v{0}, and only v3 is supported; reissue it with extensions such \
         as subjectAltName"
    )]
    OldVersion(u32),
    /// The key type is not supported.
    #[error(
        "the private key is not supported; use RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, \
         or Ed25519"
    )]
    UnsupportedKey,
    /// The key is not the certificate's.
    #[error(
        "the private key does not match the certificate; provide its key, and put the node's \
         certificate first in the chain"
    )]
    KeyMismatch,
    /// The leaf or an intermediate has expired.
    #[error("the certificate chain expired on {}; renew it", date(*.0))]
    Expired(UnixTime),
    /// The leaf or an intermediate is not valid yet.
    #[error(
        "the certificate chain is not valid before {}; wait until then, or check the clocks",
        date(*.0)
    )]
    NotYetValid(UnixTime),
    /// The extended key usage does not allow this end of a connection.
    #[error("the extended key usage of the certificate chain lacks {0}; reissue it with {0}")]
    MissingUsage(&'static str),
    /// The leaf has `CA:TRUE`.
    #[error(
        "the certificate is a CA certificate (CA:TRUE), which nodes do not accept from a peer; \
         issue a separate one with basicConstraints=CA:FALSE"
    )]
    CaAsLeaf,
    /// No trusted CA has issued it.
    #[error(
        "the certificate chain ends at issuer \"{0}\", which is not a trusted CA; append the \
         missing intermediate certificates to the chain, or add that CA to the CA file"
    )]
    UnknownIssuer(String),
    /// A CA of the right name has another key.
    #[error(
        "the signature of issuer \"{0}\" does not verify; put the CA that signed the certificate \
         into the CA file (an RSA CA needs at least 2048 bits)"
    )]
    BadSignature(String),
    /// A signature in the chain uses an algorithm that rustls with ring does not have.
    #[error(
        "the certificate chain is signed with an unsupported algorithm, such as ECDSA P-521, \
         ECDSA with SHA-512, or SHA-1; use a CA with RSA, ECDSA P-256 or P-384, or Ed25519, and \
         sign with SHA-256 or SHA-384"
    )]
    UnsupportedSignature,
    /// No subject alternative name matches.
    #[error(
        "the certificate is not valid for {0}; reissue it with that name, or a wildcard that \
         covers it, in subjectAltName"
    )]
    WrongName(String),
    /// Anything else that rustls rejects.
    #[error("the certificate chain is rejected ({0}); reissue it as a standard TLS certificate")]
    Other(String),
}

fn date(time: UnixTime) -> String {
    let seconds = time.as_secs() as i64;
    ASN1Time::from_timestamp(seconds).map_or_else(|_| seconds.to_string(), |at| at.to_string())
}
