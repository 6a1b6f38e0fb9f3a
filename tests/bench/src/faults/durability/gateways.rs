//! The gateways of a cluster. Each has its own address, so that a partition can include one.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::time::Duration;

use holdfast_testkit::Process;
use holdfast_wire::resp::Value;

use crate::Failure;
use crate::client::{connect, text};
use crate::nodes::{Cluster, WRAPPER};

const PORT: u16 = 6379;
const BUS_OFFSET: u16 = 10_000;
/// The requests of the first gateway outlast a failover, and those of the second time out.
const REQUEST_TIMEOUTS_S: [u8; 2] = [15, 1];

pub struct Gateway {
    pub address: SocketAddrV4,
    pub process: Process,
}

/// Writes the password of the nodes and gateways once, and returns the directive for its file.
pub fn control_password(cluster: &Cluster) -> Result<[String; 2], Failure> {
    let path = cluster.dir().join("control-password");
    if !path.exists() {
        std::fs::write(&path, "secret")?;
    }
    Ok(["--control-password-file".to_owned(), path.display().to_string()])
}

impl Gateway {
    /// Starts the first or the second gateway of a cluster.
    pub fn new(program: &Path, cluster: &Cluster, number: u8) -> Result<Self, Failure> {
        let dir = cluster.dir().join(format!("gateway-{number}"));
        std::fs::create_dir(&dir)?;
        let ip = Ipv4Addr::new(127, 0, cluster.subnet, 2 + number);
        let bus = |node: SocketAddrV4| format!("{}:{}", node.ip(), node.port() + BUS_OFFSET);
        let seeds: Vec<_> = cluster.servers.iter().map(|server| bus(server.address())).collect();
        let options = format!(
            "gateway --nodes {} --request-timeout {} --bind {ip} --bind-source-addr {ip} \
             --port {PORT} --protected-mode no",
            seeds.join(","),
            REQUEST_TIMEOUTS_S[usize::from(number)]
        );
        let mut process = Process::new(program, &dir);
        process.add_args(&options.split(' ').collect::<Vec<_>>());
        process.add_args(&control_password(cluster)?);
        let mut gateway = Self { address: SocketAddrV4::new(ip, PORT), process };
        gateway.start().map(|()| gateway)
    }

    pub fn start(&mut self) -> Result<(), Failure> {
        Ok(self.process.spawn(&WRAPPER)?)
    }

    /// Succeeds if a new client can read the list.
    pub fn check_serves(&self, key: &str) -> Result<(), Failure> {
        let ip = *self.address.ip();
        match connect(ip, self.address, Duration::from_secs(20))?.request(&["LLEN", key])? {
            Value::Integer(_) => Ok(()),
            other => Err(format!("the gateway {ip} answers {}", text(&other)).into()),
        }
    }
}
