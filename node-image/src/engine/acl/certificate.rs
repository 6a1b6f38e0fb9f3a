//! Maps a client certificate to an ACL user (`tls-auth-clients-user`).
//!
//! The chain has already been verified. If the certificate names no user or a disabled one, the
//! client remains unauthenticated and may still send AUTH.

use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::config::Name;
use crate::engine::acl;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;

/// The names in a certificate, by the field that the directive names.
fn names(certificate: &[u8], field: &str) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    if field == "cn" {
        let names = certificate.subject().iter_common_name();
        return names.filter_map(|name| name.as_str().ok()).map(str::to_owned).collect();
    }
    let Ok(Some(more)) = certificate.subject_alternative_name() else { return Vec::new() };
    let uri = |name: &GeneralName<'_>| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    };
    more.value.general_names.iter().filter_map(uri).collect()
}

/// Authenticates a client after its TLS handshake, if its certificate names a user.
pub(crate) fn greet(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get_mut(id) else { return };
    let Some(certificate) = client.socket.as_mut().and_then(|s| s.take_certificate()) else {
        return;
    };
    identify(core, id, &certificate);
}

/// Authenticates a client by a certificate that has been verified, if that names a user.
pub(crate) fn identify(core: &mut Core, id: ClientId, certificate: &[u8]) {
    let field = core.config.text(Name::TlsAuthClientsUser).to_ascii_lowercase();
    if field == "off" {
        return;
    }
    let names = names(certificate, &field);
    let found = names.iter().find_map(|name| {
        core.acl.find(name.as_bytes()).filter(|user| user.enabled).map(std::sync::Arc::clone)
    });
    let Some(user) = found else {
        core.shared.stats.certificate_failures.add(1);
        let name = names.first().cloned().unwrap_or_default();
        acl::log_refusal(core, id, "tls-cert", "toplevel", Vec::new(), name.into_bytes());
        return;
    };
    if let Some(client) = core.clients.get_mut(id) {
        client.user = user;
        client.authenticated = true;
    }
}
