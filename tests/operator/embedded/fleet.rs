//! One operator with many small clusters: how its costs grow, and that failovers come first.
//!
//! The nodes elect a new primary by themselves. Clients of the primary Service then wait for the
//! operator, so a failover is timed from the old primary's end until the new one has its label.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast_api_store::TypeId;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fake_nodes::{Nodes, StandIns, get};
use crate::kept_volumes::until;
use crate::operator::{Operator, Relay};
use crate::{TIMEOUT, clusters, set_spec};

/// How much faster than the fleet a cost may grow.
const GROWTH_MAX: f64 = 1.2;
const MEMORY_MIB_MAX: f64 = 256.0;

/// The seconds that other clusters' work may add to the median failover, and to the slowest. They
/// are not zero, because the API server shares the cores, and has one thread.
const DELAY_S_MAX: [f64; 2] = [0.25, 1.0];

/// The period of an idle operator's work: it reads each Secret once a minute.
const IDLE: Duration = Duration::from_mins(1);

struct Fleet {
    world: StandIns,
    relay: Arc<Relay>,
    operator: Operator,
    /// The clusters that have not had their failover yet.
    intact: Vec<Nodes>,
    _home: tempfile::TempDir,
}

fn small() -> Value {
    json!({"mode": "Standalone", "shards": 1, "replicasPerShard": 1, "arbiters": {"enabled": true}})
}

impl Fleet {
    /// Also returns the seconds until all clusters were Ready.
    async fn start(count: usize, relay: Relay) -> (Self, f64) {
        let (world, home) = (StandIns::start().await, tempfile::tempdir().unwrap());
        let relay = Arc::new(relay);
        let operator = Operator::start(world.client.clone(), &relay, home.path()).await;
        let mut fleet = Self { world, relay, operator, intact: Vec::new(), _home: home };
        let ready_s = fleet.apply("cache", count, small()).await;
        assert_eq!(fleet.world.observations.len(), 5 * count);
        fleet.intact = fleet.world.clusters.values().cloned().collect();
        (fleet, ready_s)
    }

    /// Creates or updates clusters, and returns the seconds until all are Ready.
    async fn apply(&mut self, prefix: &str, count: usize, spec: Value) -> f64 {
        let (api, began) = (self.world.api.clone(), Instant::now());
        let names = (0..count).map(|number| format!("{prefix}{number:04}"));
        names.clone().for_each(|name| set_spec(&api, &name, spec.clone()));
        let is_late = |cluster: &Arc<Value>| {
            cluster["status"]["phase"] != "Ready"
                || cluster["status"]["observedGeneration"] != cluster["metadata"]["generation"]
        };
        for name in names {
            while let Some(late) = get(&api, &clusters(), &name).filter(is_late) {
                assert!(began.elapsed() < TIMEOUT, "{name}: {}", late["status"]["operation"]);
                self.world.start_pods(0);
                sleep(Duration::from_millis(20)).await;
            }
        }
        began.elapsed().as_secs_f64()
    }

    /// Times a failover of the cluster that the operator lists last.
    async fn failover_s(&mut self) -> f64 {
        failover_s(&self.world.api, self.intact.pop().unwrap()).await
    }

    /// The same, for a primary that fails together with the leader.
    async fn new_leader_s(&mut self) -> f64 {
        self.operator.crash();
        self.failover_s().await
    }

    /// Times a failover each second, while other clusters are created or updated.
    async fn failovers_beside(&mut self, count: usize, spec: Value) -> Vec<f64> {
        let (api, is_over) = (self.world.api.clone(), Arc::new(AtomicBool::new(false)));
        let (victims, ends) = (self.intact.split_off(self.intact.len() / 2), Arc::clone(&is_over));
        let failovers = tokio::spawn(async move {
            let mut times = Vec::new();
            for nodes in victims.into_iter().take_while(|_| !ends.load(Relaxed)) {
                sleep(Duration::from_millis(500)).await;
                times.push(failover_s(&api, nodes).await);
                sleep(Duration::from_millis(500)).await;
            }
            times
        });
        println!("{count} others were Ready in {:.1} s", self.apply("bulk", count, spec).await);
        is_over.store(true, Relaxed);
        failovers.await.unwrap()
    }

    /// Waits until each node that runs has been observed this many times more.
    async fn until_observed(&self, times: usize) {
        let all = &self.world.observations;
        all.iter().for_each(|asked| asked.store(0, Relaxed));
        let late = || all.iter().filter(|asked| asked.load(Relaxed) < times).count();
        until("reconciles", || late() <= self.world.clusters.len() - self.intact.len()).await;
    }
}

async fn failover_s(api: &Api, nodes: Nodes) -> f64 {
    let (began, pod) = (Instant::now(), nodes.fail_over());
    let pod = || get(api, &TypeId::new("", "pods"), &pod).unwrap();
    while pod()["metadata"]["labels"]["holdfast.dev/role"] != "primary" {
        assert!(began.elapsed() < TIMEOUT, "the new primary has no label");
        sleep(Duration::from_millis(5)).await;
    }
    began.elapsed().as_secs_f64()
}

fn median_and_max(mut times: Vec<f64>) -> [f64; 2] {
    times.sort_by(f64::total_cmp);
    [times[times.len() / 2], times[times.len() - 1]]
}

async fn costs(count: usize) -> (Fleet, [(&'static str, f64); 5]) {
    let (mut fleet, ready_s) = Fleet::start(count, Relay::default()).await;
    println!("{count} clusters were Ready after {} s of CPU time", fleet.operator.cpu_seconds());
    fleet.until_observed(1).await;
    let (Relay { reads, writes, .. }, cpu_s) = (&*fleet.relay, fleet.operator.cpu_seconds());
    [reads, writes].iter().for_each(|requests| requests.store(0, Relaxed));
    sleep(IDLE).await;
    let requests = reads.load(Relaxed) + writes.load(Relaxed);
    let (cpu_s, peak_mib) =
        (fleet.operator.cpu_seconds() - cpu_s, fleet.operator.memory_mib("VmHWM"));
    let mut leaders = Vec::new();
    for _ in 0..3 {
        leaders.push(fleet.new_leader_s().await);
    }
    let costs = [
        ("seconds until all are Ready", ready_s),
        ("seconds to a new leader's failover", median_and_max(leaders)[0]),
        ("CPU seconds in an idle minute", cpu_s),
        ("requests in an idle minute", requests as f64),
        ("peak MiB", peak_mib),
    ];
    println!("{count} clusters: {costs:.2?}");
    (fleet, costs)
}

/// Everything that a fleet has started ends with its runtime.
fn alone<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(work)
}

#[test]
#[ignore = "needs HOLDFAST_FLEET"]
fn costs_grow_no_faster_than_the_fleet_and_failovers_are_not_delayed() {
    let sizes = std::env::var("HOLDFAST_FLEET").unwrap_or_default();
    let sizes: Vec<usize> = sizes.split(',').map(|size| size.parse().unwrap_or(0)).collect();
    let [few @ (3..), many @ (10..), others @ (1..)] = sizes[..] else {
        panic!("set HOLDFAST_FLEET to FEW,MANY,OTHERS: at least 3,10,1, and usually 100,1000,200");
    };
    let mut misses = Vec::new();
    let mut check = |what: String, value: f64, limit: f64| {
        println!("{what}: {value:.3}, limit {limit:.3}");
        misses.extend((value > limit).then_some(what));
    };
    let of_few = alone(async { costs(few).await.1 });
    alone(async {
        let (mut fleet, of_many @ [.., (_, requests), (_, peak_mib)]) = costs(many).await;
        for ((what, low), (_, high)) in of_few.into_iter().zip(of_many) {
            check(format!("ratio of {what}"), high / low, GROWTH_MAX * many as f64 / few as f64);
        }
        // Four Secrets for each cluster, and the watches.
        check("idle requests".into(), requests, 4.5 * many as f64 + 100.0);
        fleet.until_observed(3).await;
        // The end of a connection wakes the operator only once that is a second old.
        sleep(Duration::from_secs(2)).await;
        let mut quiet = Vec::new();
        for _ in 0..3 {
            quiet.push(fleet.failover_s().await);
        }
        let ([quiet, _], mut update) = (median_and_max(quiet), small());
        println!("median failover without other work: {quiet:.3} s");
        update["config"] = json!({"slowlog-max-len": "64"});
        update["statefulSet"] = json!({"labels": {"team": "shop"}});
        for (work, spec) in [("creations", small()), ("updates", update)] {
            let times = fleet.failovers_beside(others, spec).await;
            let what = format!("of {} failovers beside {others} {work}", times.len());
            let [median, max] = median_and_max(times);
            check(format!("median {what}"), median, quiet + DELAY_S_MAX[0]);
            check(format!("slowest {what}"), max, quiet + DELAY_S_MAX[1]);
        }
        let rest = fleet.intact.drain(..).map(|nodes| failover_s(&fleet.world.api, nodes));
        let times = futures::future::join_all(rest).await;
        println!("{} failovers at once took {:.1} s", times.len(), median_and_max(times)[1]);
        check("peak MiB".into(), peak_mib.max(fleet.operator.memory_mib("VmHWM")), MEMORY_MIB_MAX);
    });
    assert_eq!(misses, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_passes_the_queue_of_reconciles_also_under_a_new_leader() {
    const QUEUED: usize = 48;
    let relay = Relay { stalls: Some("/secrets/bulk"), ..Relay::default() };
    let (mut fleet, _) = Fleet::start(2, relay).await;
    (0..QUEUED).for_each(|number| set_spec(&fleet.world.api, &format!("bulk{number}"), small()));
    // Each of their reconciles stalls in its first request.
    let relay = Arc::clone(&fleet.relay);
    until("a full queue", || relay.faults.load(Relaxed) >= 8).await;
    fleet.failover_s().await;
    assert!(relay.faults.swap(0, Relaxed) < QUEUED / 2);
    fleet.new_leader_s().await;
    assert!(relay.faults.load(Relaxed) < QUEUED / 2);
    let limits = fleet.operator.figures("limits", "Max open files");
    assert_eq!(limits[0], limits[1], "each pod takes a file descriptor");
}
