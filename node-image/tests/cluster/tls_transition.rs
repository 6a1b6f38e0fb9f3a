//! TLS between nodes is turned on and off in a running cluster, through the configuration files.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use holdfast_wire::bus::{self, Body, Header, Heartbeat, Packet};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::tls_stage::TlsStage::{self, AcceptsTls, OpensTls, Plaintext, Tls};

use crate::client::{PLAIN, assert_kept, write_lists};
use crate::nodes::{Cluster, Server, TIMEOUT, free_port, until};
use crate::tls::certificates;

/// The configuration file of one node.
struct File {
    path: PathBuf,
    tls_port: u16,
}

impl File {
    /// Writes what the operator renders for this stage.
    fn write(&self, stage: TlsStage) {
        let folder = self.path.parent().unwrap().display();
        let keyword = |is_on| if is_on { "yes" } else { "no" };
        let (opens, both) = (keyword(stage.opens_tls()), keyword(stage.accepts_both()));
        // A busy host must not look like a failure.
        let mut text = "holdfast-silence-ms 5000\ncluster-allow-replica-migration no\n".to_owned();
        if stage != Plaintext {
            text += &format!(
                "tls-port {}\ntls-cert-file {folder}/cert\ntls-key-file {folder}/key\n\
                 tls-ca-cert-file {folder}/ca\ntls-auth-clients optional\ntls-cluster {opens}\n\
                 tls-replication {opens}\ntls-transition {both}\n",
                self.tls_port
            );
        }
        let next = self.path.with_extension("next");
        std::fs::write(&next, text).unwrap();
        std::fs::rename(next, &self.path).unwrap();
    }
}

/// Whether the bus answers a plaintext PING.
fn answers_plaintext(node: &Server) -> bool {
    let header = Header {
        sender: NodeId([7; 20]),
        current_epoch: 0,
        config_epoch: 0,
        offset: 0,
        slots: SlotSet::new(),
        replica_of: None,
        ip: None,
        port: 0,
        second_port: 0,
        tls_port_first: None,
        bus_port: 0,
        flags: bus::flags::PRIMARY,
        cluster_ok: true,
        paused: false,
        force_vote: false,
        extensions: false,
        ours: false,
    };
    let mut link = TcpStream::connect(("127.0.0.1", node.bus_port)).unwrap();
    link.set_read_timeout(Some(TIMEOUT)).unwrap();
    link.write_all(&bus::encode(&Packet { header, body: Body::Ping(Heartbeat::default()) }))
        .unwrap();
    let mut signature = [0; 4];
    link.read_exact(&mut signature).is_ok() && signature == *b"RCmb"
}

/// Waits until all nodes are linked and in sync, and name only plaintext ports to this client.
fn wait_connected(cluster: &Cluster) {
    for node in &cluster.nodes {
        until("every link is up, and every plaintext port is known", || {
            let view = node.ask("CLUSTER NODES");
            let is_named = |other: &Server| view.contains(&format!(":{}@", other.port));
            (cluster.nodes.iter().all(is_named) && !view.contains("disconnected")).then_some(())
        });
    }
    cluster.wait_ok();
}

fn move_slots(source: &Server, target: &Server, first: u16) {
    let range = format!("{first} {}", first + 99);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {}", target.id());
    assert_eq!(source.control().text(&command), "OK");
    until("the slots have moved", || {
        let jobs = source.state().migrations;
        let job = jobs.into_iter().find(|job| job.slots == [(first, first + 99)])?;
        assert_ne!(job.state, "failed", "{}", job.error);
        (job.state == "success").then_some(())
    });
}

#[test]
fn tls_is_turned_on_and_off_under_writes_without_a_failover_or_a_full_sync() {
    let mut files = Vec::new();
    let start = |root: &Path| {
        certificates(root);
        let one = |number| {
            let file = File { path: root.join(format!("{number}.conf")), tls_port: free_port() };
            file.write(Plaintext);
            let node = Server::following(root, &file.path, (free_port(), free_port()));
            files.push(file);
            node
        };
        (0..6).map(one).collect()
    };
    let mut cluster = Cluster::create_of(start, 1);
    let writer = write_lists(PLAIN, &cluster.ports(), 1000);
    let full_syncs = |node: &Server| holdfast_testkit::Server::info(node, "sync_full");
    let before = cluster.nodes[..2].iter().map(full_syncs).collect::<Vec<_>>();
    let stages = [AcceptsTls, OpensTls, Tls, OpensTls, AcceptsTls, Plaintext];
    for (stage, first_slot) in stages.into_iter().zip((0..).step_by(200)) {
        // Each half has primaries and replicas, and replicates from the other half.
        for (half, slot) in [([0, 2, 4], first_slot), ([1, 3, 5], first_slot + 100)] {
            half.iter().for_each(|at| files[*at].write(stage));
            for node in half.map(|at| &cluster.nodes[at]) {
                until(&format!("{} is in {stage:?}", node.port), || {
                    (node.state().tls_stage == stage).then_some(())
                });
            }
            // Its nodes.conf has the ports in the order of the other stage.
            if half.contains(&5) {
                cluster.nodes[5].kill();
                cluster.nodes[5].restart();
            }
            wait_connected(&cluster);
            move_slots(&cluster.nodes[0], &cluster.nodes[1], slot);
        }
        assert_eq!(answers_plaintext(&cluster.nodes[0]), stage != Tls, "{stage:?}");
        let port = if stage.opens_tls() { files[0].tls_port } else { cluster.nodes[0].port };
        let replica: &holdfast_testkit::Server = &cluster.nodes[3];
        assert_eq!(replica.info("master_port"), port.to_string(), "{stage:?}");
        for primary in &cluster.nodes[..3] {
            assert!(primary.ask("ROLE").starts_with("[master"), "{stage:?}");
        }
    }
    assert_eq!(cluster.nodes[..2].iter().map(full_syncs).collect::<Vec<_>>(), before);
    until("no TLS port is announced", || {
        (!cluster.nodes[0].ask("CLUSTER SHARDS").contains("tls-port")).then_some(())
    });
    assert!(assert_kept(&cluster.ports(), &writer.stop()) > 100);
}
