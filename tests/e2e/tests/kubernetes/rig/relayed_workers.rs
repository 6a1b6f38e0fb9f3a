//! Workers behind a replica whose Kubernetes node is lost take no jobs with them.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use holdfast_e2e::redis_nodes::connect;
use holdfast_e2e::rig::do_to_node;
use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{World, rounds};
use redis::{Connection, cmd};

const SPEC: &str = "shards: 1\nmode: Standalone\nstorage: {size: 1Gi}\ndurability: {mode: Sync}\n\
                    scheduling: {spread: {node: Required}}";
const WORKERS: usize = 20;
const JOBS: usize = 40;

/// The job that a blocked worker has got, if any.
fn job_of(worker: &mut Connection) -> Option<usize> {
    worker.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let (_, job): (String, usize) = redis::from_redis_value(worker.recv_response().ok()?).ok()?;
    Some(job)
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn no_job_is_lost_that_was_pushed_two_seconds_after_the_fault() {
    let world = World::on_rig("relayed-workers");
    world.create("cache", SPEC);
    let (password, service) = (world.password("cache"), world.service_ip("cache"));
    let open = |ip: &str| connect(ip, &password, Duration::from_secs(15)).ok();
    let mut episodes = 0;
    for round in 0..rounds(2, 10) * 3 {
        let (mut pods, object) = (world.pods("cache"), world.object("cache").unwrap());
        pods.sort_by_key(|pod| object["status"]["shardStatus"][0]["primary"] != pod.name);
        let (mut producer, queue) = (open(&pods[0].ip).unwrap(), format!("jobs{round}"));
        let block = |_| {
            let mut worker = world.wait("a worker connects", WAIT_MAX, || open(&service));
            let request = cmd("BRPOP").arg(&queue).arg(0).get_packed_command();
            worker.send_packed_command(&request).unwrap();
            worker
        };
        let mut workers: Vec<_> = (0..WORKERS).map(block).collect();
        world.wait("they block", WAIT_MAX, || {
            let info: String = cmd("INFO").query(&mut producer).unwrap();
            info.contains(&format!("blocked_clients:{WORKERS}\r")).then_some(())
        });

        let (fault, repair) = [("crash", "restart"), ("cut", "heal")][episodes as usize % 2];
        do_to_node(fault, &pods[1].node);
        sleep(Duration::from_secs(2));
        (0..JOBS).for_each(|job| cmd("LPUSH").arg(&queue).arg(job).exec(&mut producer).unwrap());
        let mut jobs: BTreeSet<usize> =
            cmd("LRANGE").arg(&queue).arg(&[0, -1]).query(&mut producer).unwrap();
        let relayed = jobs.len() + WORKERS - JOBS;
        jobs.extend(workers.iter_mut().filter_map(job_of));
        println!("{fault}: {relayed} workers were relayed, {} of {JOBS} jobs are kept", jobs.len());
        assert_eq!(jobs.len(), JOBS);

        world.wait_for_condition("cache", "Ready", "False");
        do_to_node(repair, &pods[1].node);
        world.wait_ready("cache", WAIT_MAX);
        // The Service may not have had the replica yet.
        episodes += u32::from(relayed > 0);
        if episodes == rounds(2, 10) {
            break;
        }
    }
    assert_eq!(episodes, rounds(2, 10));
    world.end();
}
