//! The thread that does what can block: it resolves the seeds, and reloads the mounted secrets.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::{Error, Options};
use crate::config::file::{read_secret, without_line_break};
use crate::config::secrets::gateway_secret;
use crate::config::{Config, Name};
use crate::net::tls::Tls;

const INTERVAL: Duration = Duration::from_secs(1);

/// A quiet gateway needs no seeds, and resolves them only once in this many intervals.
const QUIET_INTERVALS: u32 = 30;

#[derive(Default)]
pub(super) struct Discovery {
    pub(super) seeds: ArcSwap<Vec<SocketAddr>>,
    pub(super) secret: ArcSwap<String>,
    pub(super) tls: Tls,
    pub(super) is_quiet: AtomicBool,
}

impl Discovery {
    pub(super) fn start(options: &Options, config: &Arc<Config>) -> Result<Arc<Self>, Error> {
        let discovery = Arc::new(Self::default());
        discovery.secret.store(Arc::new(secret(config).map_err(Error::Setting)?));
        discovery.tls.apply(config)?;
        let (shared, options, config) =
            (Arc::clone(&discovery), options.clone(), Arc::clone(config));
        let watch = move || {
            for interval in (0..QUIET_INTERVALS).cycle() {
                let is_due = interval == 0 || !shared.is_quiet.load(Relaxed);
                let due = options.seeds.iter().filter(|_| is_due);
                let seeds: Vec<_> = due.flat_map(|seed| resolve(&options, seed)).collect();
                // The former addresses are the better guess while DNS is down.
                if !seeds.is_empty() {
                    shared.seeds.store(Arc::new(seeds));
                }
                std::thread::sleep(INTERVAL);
                shared.tls.refresh(&config);
                secret(&config)
                    .into_iter()
                    .for_each(|secret| shared.secret.store(Arc::new(secret)));
            }
        };
        std::thread::Builder::new().name("discovery".into()).spawn(watch)?;
        Ok(discovery)
    }
}

fn secret(config: &Config) -> Result<String, String> {
    let path = config.text(Name::ControlPasswordFile);
    let remedy = "it must name a file with the control password of the nodes";
    let password = read_secret(Path::new(path)).map_err(|error| {
        format!("cannot read control-password-file '{path}': {error}; {remedy}")
    })?;
    match without_line_break(&password) {
        "" => Err(format!("control-password-file '{path}' is empty; {remedy}")),
        password => Ok(gateway_secret(password)),
    }
}

fn resolve(options: &Options, (host, port): &(String, u16)) -> Vec<SocketAddr> {
    let hosts = options.hosts_file.as_ref().and_then(|path| std::fs::read_to_string(path).ok());
    let listed = listed(&hosts.unwrap_or_default(), host);
    if !listed.is_empty() {
        return listed.into_iter().map(|ip| SocketAddr::new(ip, *port)).collect();
    }
    let resolved = (host.as_str(), *port).to_socket_addrs();
    resolved
        .inspect_err(|error| tracing::debug!("failed to resolve {host}: {error}"))
        .map_or_default(Iterator::collect)
}

/// The addresses of a name in the text of a hosts file.
fn listed(hosts: &str, name: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut fields = line.split('#').next()?.split_whitespace();
        let ip = fields.next()?.parse().ok()?;
        fields.any(|field| field.eq_ignore_ascii_case(name)).then_some(ip)
    };
    hosts.lines().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_hosts_file_gives_every_address_of_a_name() {
        let hosts = "127.0.0.2 a nodes\n127.0.0.3 b # nodes\nbad nodes\n::1\tNodes\n";
        assert_eq!(format!("{:?}", super::listed(hosts, "nodes")), "[127.0.0.2, ::1]");
    }
}
