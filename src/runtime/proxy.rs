//! Connects to the API server through a proxy, by kubectl's rules.
//!
//! kube reads `proxy-url` and `HTTPS_PROXY`, but its own proxy support differs from kubectl's. It
//! rejects a `NO_PROXY` with an empty entry, and matches neither subdomains of a bare name nor IPv6
//! addresses. It sends no SOCKS login, and verifies an HTTPS proxy against the cluster's CA.

use std::net::IpAddr;

use base64::Engine;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::Builder;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::TokioExecutor;
use kube::client::{Body, ConfigExt};
use kube::{Client, Config, Error};
use percent_encoding::percent_decode_str;
use tower::{BoxError, Service, ServiceBuilder};

/// A client for this configuration, with or without a proxy.
///
/// # Errors
/// When the configuration is unusable, or the proxy's scheme is not supported.
pub(crate) fn client(mut config: Config) -> Result<Client, Error> {
    // kube uses the default provider. This fails only if there is one already.
    let _ = holdfast_pki::provider().install_default();
    let is_from_environment =
        |proxy: &Uri| variable("HTTPS_PROXY").parse().is_ok_and(|named: Uri| named == *proxy);
    let proxy = config.proxy_url.take().filter(|proxy| {
        !(is_from_environment(proxy) && is_exempt(&config.cluster_url, &variable("NO_PROXY")))
    });
    let Some(proxy) = proxy else { return Client::try_from(config) };
    let scheme = proxy.scheme_str().unwrap_or("http");
    let authority = proxy.authority().map_or("", |authority| authority.as_str());
    let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let login = (!login.is_empty()).then(|| (decoded(user), decoded(password)));
    let is_socks = matches!(scheme, "socks5" | "socks5h");
    let port = if is_socks && proxy.port().is_none() { ":1080" } else { "" };
    // Without the password, so that no error message shows it.
    let address: Uri = format!("{scheme}://{host}{port}").parse().map_err(failure)?;
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(config.connect_timeout);
    match scheme {
        "http" => through(tunnel(address, tcp, login)?, config),
        "https" => {
            // The proxy's certificate is verified against the system's CAs, not the cluster's.
            let tls = Config::new(address.clone()).rustls_https_connector_with_connector(tcp)?;
            through(tunnel(address, tls, login)?, config)
        }
        _ if is_socks => {
            let socks = SocksV5::new(address, tcp);
            match login {
                Some((user, password)) => through(socks.with_auth(user, password), config),
                None => through(socks, config),
            }
        }
        _ => Err(failure(format!("the proxy {address} must use http, https or socks5"))),
    }
}

fn failure(error: impl Into<BoxError>) -> Error {
    Error::Service(error.into())
}

/// The variable of this name in upper case, or else in lower case; empty without either.
fn variable(name: &str) -> String {
    let value = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    value(name).or_else(|| value(&name.to_lowercase())).unwrap_or_default()
}

fn tunnel<C>(proxy: Uri, inner: C, login: Option<(String, String)>) -> Result<Tunnel<C>, Error> {
    let tunnel = Tunnel::new(proxy, inner);
    let Some((user, password)) = login else { return Ok(tunnel) };
    let token = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
    Ok(tunnel.with_auth(HeaderValue::try_from(format!("Basic {token}")).map_err(failure)?))
}

fn through<C>(connector: C, config: Config) -> Result<Client, Error>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: Into<BoxError>,
{
    let connector = config.rustls_https_connector_with_connector(connector)?;
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(Builder::new(TokioExecutor::new()).build::<_, Body>(connector));
    Ok(Client::new(service, config.default_namespace))
}

/// Whether `HTTPS_PROXY` does not apply to this server.
fn is_exempt(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
    let port = server.port_u16().unwrap_or(443);
    server.scheme_str() != Some("https")
        || host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        || no_proxy.to_lowercase().split(',').any(|entry| covers(entry.trim(), &host, port))
}

/// Whether one entry of `NO_PROXY` names this host and port.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let ip = host.parse::<IpAddr>().ok();
    if let Some((network, bits)) = entry.split_once('/') {
        let (Some(ip), Ok(network), Ok(bits)) = (ip, network.parse(), bits.parse::<u32>()) else {
            return false;
        };
        return match (ip, network) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
            _ => false,
        };
    }
    let name = match entry.rsplit_once(':').filter(|_| entry.parse::<IpAddr>().is_err()) {
        Some((name, only)) if only.parse() == Ok(port) => name.trim_matches(['[', ']']),
        Some(_) => return false,
        None => entry,
    };
    if name == "*" || ip.is_some() {
        return name == "*" || name.parse().ok() == ip;
    }
    match name.trim_start_matches('*') {
        suffix if suffix.starts_with('.') => host.ends_with(suffix),
        domain => !domain.is_empty() && (host == domain || host.ends_with(&format!(".{domain}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_read_as_kubectl_reads_it() {
        for (server, no_proxy, expected) in [
            ("https://api.corp.test:6443", "", false),
            ("https://api.corp.test:6443", "*", true),
            ("https://api.corp.test:6443", "a, CORP.test,", true),
            ("https://api.corp.test:6443", "*.corp.test", true),
            ("https://api.corp.test:6443", "orp.test,10.0.0.0/8,/,:", false),
            ("https://api.corp.test:6443", "corp.test:443", false),
            ("https://api.corp.test", "corp.test:443", true),
            ("https://corp.test", ".corp.test", false),
            ("https://10.1.2.3", "10.0.0.0/8", true),
            ("https://10.1.2.3", "10.0.0.0/16,2.3,::/0,10.1.2.3/33", false),
            ("https://10.1.2.3:6443", "10.1.2.3:6443", true),
            ("https://[fd00::1]:6443", "fd00::/8", true),
            ("https://[fd00::1]:6443", "fd00:0::1", true),
            ("https://[fd00::1]:6443", "[fd00::1]:6443", true),
            ("https://127.0.0.1:6443", "", true),
            ("https://localhost", "", true),
            ("http://api.corp.test", "", true),
        ] {
            let found = is_exempt(&server.parse().unwrap(), no_proxy);
            assert_eq!(found, expected, "{server} with {no_proxy:?}");
        }
    }
}
