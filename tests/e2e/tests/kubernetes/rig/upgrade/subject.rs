//! One cluster on its way through an upgrade: its writers, its archive, and what it held when.

use std::iter::once;
use std::thread::sleep;
use std::time::Duration;

use holdfast_e2e::redis_nodes::{primary, role};
use holdfast_e2e::rig::fault_tool;
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{Load, World};
use holdfast_testkit::content::{Content, assert_same};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::standby::{self, Standby};
use super::{gateway, images, indexes, samples};
use crate::rig::backup::writer::{History, Writers, now_ms};
use crate::rig::backup::{archived_ms, delete, plugin};

/// A release's images are debug builds, and all clusters share the host with Kubernetes.
pub(super) const PAUSE: Duration = Duration::from_millis(60);

pub(super) struct Shape {
    /// Also the name of its cluster.
    pub(super) name: &'static str,
    pub(super) spec: &'static str,
    /// Whether `kubectl holdfast restart` updates the nodes, or else `spec.image.tag`.
    pub(super) restarts: bool,
}

/// A second to restore, with the samples of that time.
struct Moment {
    name: &'static str,
    at: Timestamp,
    samples: Content,
}

pub(super) struct Subject<'a> {
    world: &'a World,
    shape: &'a Shape,
    load: Load,
    writers: Writers,
    round: u32,
    moments: Vec<Moment>,
    /// `status.durability.since` under the former release, or null.
    durable_since: Value,
    /// A cluster with a gateway also has this, and indexes.
    standby: Option<Standby<'a>>,
    /// What else was checked, for the report.
    remarks: Vec<String>,
}

impl<'a> Subject<'a> {
    /// Creates the cluster, and starts writers that run until [`Self::verify`].
    pub(super) fn create(world: &'a World, shape: &'a Shape) -> Self {
        let (name, has_gateway) = (shape.name, shape.spec.contains("gateway"));
        let backlog = if has_gateway { standby::BACKLOG } else { "" };
        world.create(name, &format!("{}\n{backlog}", shape.spec));
        let object = world.object(name).unwrap();
        if has_gateway {
            indexes::create(world, name);
        }
        samples::write(world, name, 1);
        let standby = has_gateway.then(|| Standby::create(world, name));
        let shards = object["spec"]["shards"].as_u64().unwrap().try_into().unwrap();
        let durable_since = object["status"]["durability"]["since"].clone();
        assert_eq!(durable_since.is_string(), shape.spec.contains("Sync"));
        let load = Load::with_pause(world, name, shards, PAUSE);
        let writers = Writers::start(world, name, shards.into(), 4 * PAUSE);
        let (moments, remarks) = (Vec::new(), Vec::new());
        Self { world, shape, load, writers, round: 1, moments, durable_since, standby, remarks }
    }

    fn name(&self) -> &'static str {
        self.shape.name
    }

    /// The samples so far get into its snapshot, and later ones into its stream.
    pub(super) fn start_archive(&self, store: &str) {
        let store: Value = serde_saphyr::from_str(store).unwrap();
        self.world.edit(self.name(), json!({"backup": {"destination": store, "continuous": true}}));
        self.world.wait_for_condition(self.name(), "ContinuousArchiving", "True");
    }

    /// Notes a second between two changes of the samples.
    pub(super) fn note_moment(&mut self, name: &'static str) {
        self.change_samples();
        let at = Timestamp::from_second(now_ms() / 1000 + 2).unwrap();
        self.moments.push(Moment { name, at, samples: samples::read(self.world, self.name()) });
        while now_ms() < at.as_millisecond() + 1000 {
            sleep(Duration::from_millis(50));
        }
        self.change_samples();
    }

    fn change_samples(&mut self) {
        self.round += 1;
        samples::write(self.world, self.shape.name, self.round);
    }

    /// Its cluster, and any standby of it.
    pub(super) fn clusters(&self) -> impl Iterator<Item = &'static str> + use<> {
        once(self.name()).chain(self.standby.as_ref().map(|_| standby::NAME))
    }

    /// Updates every pod, and then those of the standby.
    pub(super) fn roll_to(&mut self, tag: &str) {
        let (world, name) = (self.world, self.name());
        if self.standby.is_some() {
            let clients = gateway::use_during(world, name, || self.roll_own_pods(tag));
            self.remarks.push(clients);
            // The standby of the former release follows these from updated nodes.
            self.change_samples();
        } else {
            self.roll_own_pods(tag);
        }
        self.standby.iter().for_each(|standby| standby.roll_to(tag));
    }

    /// Notes a second in the middle of the update.
    fn roll_own_pods(&mut self, tag: &str) {
        let (world, name) = (self.world, self.name());
        let (samples, pods) = (samples::read(world, name), images::of(world, name).len());
        let began_ms = now_ms();
        if self.shape.restarts {
            plugin(world, &format!("restart {name}")).unwrap();
        } else {
            world.change(name, json!({"image": {"tag": tag}}));
        }
        let middle = Timestamp::from_second(began_ms.midpoint(now_ms()) / 1000).unwrap();
        images::wait_for(world, name, pods, tag);
        assert_same(name, &samples::read(world, name), &samples);
        self.moments.push(Moment { name: "during", at: middle, samples });
    }

    /// Reads back every write, and restores every moment. Returns a line about what it checked.
    pub(super) fn verify(self, store: &str) -> String {
        let (world, name) = (self.world, self.name());
        self.load.go_on(world);
        let (history, outcome) =
            (self.writers.finish(world, name), self.load.finish(world, name, &[]));
        assert_eq!(history.lost(), 0, "{name}");
        // Without redirects, a client stays on its pod until that is replaced.
        if self.shape.spec.contains("Standalone") {
            outcome.assert_kept();
        } else {
            outcome.assert_unharmed();
        }

        let last_ms = self.moments.last().unwrap().at.as_millisecond();
        world.wait("the last moment is archived", WAIT_MAX, || {
            (archived_ms(world, name) > last_ms).then_some(())
        });
        let windows = world.object(name).unwrap()["status"]["backup"]["windows"].take();
        assert_eq!(windows.as_array().unwrap().len(), 1, "{name} has a gap: {windows}");
        let mut report = [vec![format!("{name}: {outcome}")], self.remarks].concat().join("; ");
        if self.durable_since.is_string() {
            assert_durable(world, name, &self.durable_since);
            report += "; still durable";
        }
        if let Some(standby) = self.standby {
            standby.take_over(self.round + 1);
            report += "; its standby took over with every key";
        }
        delete(world, name);
        for moment in &self.moments {
            restore(world, self.shape, store, moment, &history);
        }
        let moments: Vec<_> = self.moments.iter().map(|moment| moment.name).collect();
        format!("{report}; restored to a time {} the upgrade", moments.join(", "))
    }
}

/// Cuts the primary off from its peers, but not from its clients. In `Async` mode, the failover
/// would lose what it acknowledges until its lease ends.
fn assert_durable(world: &World, name: &str, since: &Value) {
    world.wait_for_condition(name, "Durable", "True WritesDurable");
    let (password, load) = (world.password(name), Load::start(world, name, 1));
    let victim = primary(world, name, &password, 0).unwrap();
    let replica = world.pods(name).into_iter().find(|pod| pod.name != victim.name).unwrap();
    let target = format!("{}/{}", world.namespace, victim.name);
    let peers = [world.arbiters(name), vec![replica.clone()]].concat();
    let mut args = vec!["pod", &target];
    args.extend(peers.iter().flat_map(|peer| ["--from", &peer.ip]));
    load.go_on(world);
    run(&fault_tool("cut"), &args, None);
    world.wait("the replica is elected", WAIT_MAX, || {
        (role(&replica.ip, &password)? == "master").then_some(())
    });
    load.go_on(world);
    world.do_to_pod("heal", &victim.name);
    world.wait_whole(name, &password);
    load.finish(world, name, &[]).assert_kept();
    assert_eq!(&world.object(name).unwrap()["status"]["durability"]["since"], since);
}

fn restore(world: &World, shape: &Shape, store: &str, moment: &Moment, history: &History) {
    let (source, at) = (shape.name, moment.at);
    let name = format!("{source}-{}", moment.name);
    let mode = if shape.spec.contains("Standalone") { "Standalone" } else { "Cluster" };
    let recovery = format!("{{source: {store}, cluster: {source}, targetTime: '{at}'}}");
    let small = "shards: 1\nreplicasPerShard: 0\narbiters: {enabled: false}";
    world.create(&name, &format!("{small}\nmode: {mode}\nbootstrap: {{recovery: {recovery}}}"));
    assert_same(&name, &samples::read(world, &name), &moment.samples);
    history.check(world, &name, at.as_millisecond() - 1000, at.as_millisecond() + 1000);
    delete(world, &name);
}
