//! Forms a cluster of running Holdfast, Redis or Valkey servers on loopback.
//!
//! Every command is sent once, after its precondition holds, and must succeed.

use holdfast_wire::slot::SLOTS;

use crate::{eventually, field};

/// Some servers in cluster mode, and the way to send them a command.
pub struct Builder<'a, N> {
    nodes: Vec<&'a N>,
    ask: fn(&N, &str) -> String,
}

impl<'a, N> Builder<'a, N> {
    /// `ask` returns a node's reply to one command, through its client port or its control port.
    pub fn new(nodes: impl IntoIterator<Item = &'a N>, ask: fn(&N, &str) -> String) -> Self {
        Self { nodes: nodes.into_iter().collect(), ask }
    }

    /// Gives the first nodes the slots and epochs that `redis-cli --cluster create` would assign.
    /// The others replicate them in turn. Returns once every node serves and knows all roles.
    pub fn form(&self, shards: usize) {
        let first_slot = |shard| (shard * usize::from(SLOTS) + shards / 2) / shards;
        self.join(&(0..shards).map(|shard| first_slot(shard) as u16).collect::<Vec<_>>());
        let (primaries, replicas) = self.nodes.split_at(shards);
        let pairs = replicas.iter().copied().zip(primaries.iter().copied().cycle());
        self.replicate(&pairs.collect::<Vec<_>>());
        self.wait_ok();
    }

    /// Like [`Self::form`], but the shards begin at these slots, and other nodes stay empty.
    pub fn form_at(&self, first_slots: &[u16]) {
        self.join(first_slots);
        self.wait_ok();
    }

    /// Adds a new node to the cluster that these nodes have formed, as an empty primary.
    pub fn add_node(mut self, node: &'a N) -> Self {
        self.nodes.iter().for_each(|other| self.meet(node, other));
        self.nodes.push(node);
        self.wait_connected();
        self
    }

    /// Makes the first node of each pair a replica of the second. Returns once it is in sync, and
    /// every node knows its role.
    pub fn replicate(&self, pairs: &[(&N, &N)]) {
        for (replica, primary) in pairs {
            self.run(replica, &format!("CLUSTER REPLICATE {}", self.id(primary)));
        }
        for (replica, _) in pairs {
            // In standalone mode, INFO calls every node a primary.
            eventually("the replica is in sync", || {
                (self.ask)(replica, "INFO replication").contains("master_link_status:up")
                    || (self.ask)(replica, "HOLDFAST STATE").contains(r#""linkUp":true"#)
            });
            self.wait_listed(replica, "slave");
        }
    }

    fn join(&self, first_slots: &[u16]) {
        for (shard, first) in first_slots.iter().enumerate() {
            let last = first_slots.get(shard + 1).unwrap_or(&SLOTS) - 1;
            self.run(self.nodes[shard], &format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
        }
        for (index, node) in self.nodes.iter().enumerate() {
            self.run(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1));
            // Gossip would introduce most pairs too, but takes seconds.
            self.nodes[..index].iter().for_each(|other| self.meet(node, other));
        }
        self.wait_connected();
    }

    fn meet(&self, node: &N, other: &N) {
        // The line begins with `ID IP:PORT@BUS_PORT`. A node may not know its IP address yet.
        let view = (self.ask)(other, "CLUSTER NODES");
        let own = view.lines().find(|line| line.contains("myself")).expect(&view);
        let fields: Vec<_> = own.split([':', '@', ',', ' ']).collect();
        let ip = if fields[1].is_empty() { "127.0.0.1" } else { fields[1] };
        self.run(node, &format!("CLUSTER MEET {ip} {} {}", fields[2], fields[3]));
    }

    fn wait_connected(&self) {
        self.nodes.iter().for_each(|node| self.wait_listed(node, " connected"));
    }

    /// Waits until `flag` is in the line of `node` on every node, and no handshake is open.
    fn wait_listed(&self, node: &N, flag: &str) {
        let id = self.id(node);
        for (index, other) in self.nodes.iter().enumerate() {
            eventually(&format!("node {index} lists {id} as {flag}"), || {
                let view = (self.ask)(other, "CLUSTER NODES");
                view.lines().any(|line| line.starts_with(&id) && line.contains(flag))
                    && !view.contains("handshake")
            });
        }
    }

    fn wait_ok(&self) {
        for node in &self.nodes {
            let state = || field(&(self.ask)(node, "CLUSTER INFO"), "cluster_state");
            eventually("the cluster is ok", || state() == "ok");
        }
    }

    fn id(&self, node: &N) -> String {
        (self.ask)(node, "CLUSTER MYID")
    }

    fn run(&self, node: &N, command: &str) {
        assert_eq!((self.ask)(node, command), "OK", "{command}");
    }
}
