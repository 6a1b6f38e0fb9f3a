//! Packet filters in the network namespace of a process.
//!
//! The pods of `holdfast local` share one namespace, and connect from 127.0.0.1. So a filter names
//! each connection that the process has, and a partition there does not stop new outgoing ones.

use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use holdfast_e2e::world::run;

use crate::platform::Undo;

/// The port of the kubelet's probes, and of the metrics.
pub(crate) const PROBE_PORT: u16 = 9121;
/// The port of the embedded API.
pub(crate) const API_PORT: u16 = 16443;

/// The connections that filters have named. Each can hold a descriptor until its keepalive fails.
pub(crate) static CUT_CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

pub(crate) fn partition<'a>(pid: u32, ip: &str, spared: Option<&str>) -> Option<Undo<'a>> {
    let spared = spared.map(|ip| format!("ip saddr {ip} accept; ip daddr {ip} accept;"));
    filter(pid, &format!("{} ip saddr {ip} drop; ip daddr {ip} drop;", spared.unwrap_or_default()))
}

pub(crate) fn cut_connections(pid: u32) -> Option<()> {
    filter(pid, "").map(drop)
}

/// `None` if the process has exited.
fn filter<'a>(pid: u32, first_rules: &str) -> Option<Undo<'a>> {
    static TABLES: AtomicUsize = AtomicUsize::new(0);
    let namespace = File::open(format!("/proc/{pid}/ns/net")).ok()?;
    let enter = move |args: &[&str], input: Option<&str>| {
        let net = format!("--net=/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
        run("nsenter", &[&[net.as_str()], args].concat(), input)
    };
    let ports = format!("{{ {PROBE_PORT}, {API_PORT} }}");
    let mut rules = format!("tcp sport {ports} accept; tcp dport {ports} accept; {first_rules}");
    let sockets = enter(&["ss", "-Htnp", "state", "established"], None);
    for line in sockets.lines().filter(|line| line.contains(&format!("pid={pid},"))) {
        let ends: Vec<SocketAddr> =
            line.split_whitespace().filter_map(|it| it.parse().ok()).collect();
        for (from, to) in [(ends[0], ends[1]), (ends[1], ends[0])] {
            rules += &format!("ip saddr {} tcp sport {} ", from.ip().to_canonical(), from.port());
            rules += &format!("ip daddr {} tcp dport {} drop\n", to.ip().to_canonical(), to.port());
        }
        CUT_CONNECTIONS.fetch_add(1, Relaxed);
    }
    let table = format!("table ip soak{}_{}", std::process::id(), TABLES.fetch_add(1, Relaxed));
    let chain = |hook| format!("chain {hook} {{ type filter hook {hook} priority 0; {rules}\n}}\n");
    enter(&["nft", "-f-"], Some(&format!("{table} {{\n{}{}}}\n", chain("input"), chain("output"))));
    Some(Box::new(move || drop(enter(&["nft", &format!("delete {table}")], None))))
}
