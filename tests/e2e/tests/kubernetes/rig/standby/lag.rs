//! The lag of a standby at 10,000 writes a second, directly and through the archive.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::world::WAIT_MAX;
use holdfast_testkit::Connection;

use super::regions::{Site, with_two_operators};

/// A little more than is claimed, in batches of [`BATCH`].
const RATE: u64 = 10_200;
const BATCH: u64 = 102;
const KEYS: u64 = 2000;
const MEASURED: Duration = Duration::from_secs(30);

/// Stops the load, also in a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Every write changes its key, so that equal content shows that the last ones have arrived.
fn write(mut node: Connection, written: &AtomicU64, is_over: &AtomicBool) {
    let (mut due, interval) = (Instant::now(), Duration::from_micros(1_000_000 * BATCH / RATE));
    while !is_over.load(Relaxed) {
        let (first, mut requests) = (written.load(Relaxed), String::new());
        for number in first..first + BATCH {
            requests += &format!("SET key:{} {number:064}\r\n", number % KEYS);
        }
        node.write(requests.as_bytes()).unwrap();
        (0..BATCH).for_each(|_| assert_eq!(node.read().unwrap(), "OK"));
        written.fetch_add(BATCH, Relaxed);
        // It makes up for a short stall, but not with a burst of seconds.
        due = (due + interval).max(Instant::now().checked_sub(50 * interval).unwrap());
        sleep(due.saturating_duration_since(Instant::now()));
    }
}

/// Samples the nodes' metric ten times a second. Returns the rate of writes and the largest lag.
fn measure(site: Site<'_>, how: &str, written: &AtomicU64) -> (f64, Duration) {
    site.catch_up();
    let (pods, mut lags) = (site.primary_pods(), Vec::new());
    let (began, before) = (Instant::now(), written.load(Relaxed));
    while began.elapsed() < MEASURED {
        lags.push(Site::lag_of(&pods).expect("every primary reports its lag"));
        sleep(Duration::from_millis(100));
    }
    let rate = (written.load(Relaxed) - before) as f64 / began.elapsed().as_secs_f64();
    lags.sort();
    let (count, median, largest) = (lags.len(), lags[lags.len() / 2], lags[lags.len() - 1]);
    println!(
        "{how} at {rate:.0} writes/s: median {median:.2?}, largest {largest:.2?} of {count} lags"
    );
    (rate, largest)
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_standby_keeps_up_directly_and_through_the_archive_and_takes_a_backup() {
    with_two_operators("lag", |east, west| {
        let s3 = S3::start(east.world);
        S3::give_access(west.world);
        let (store, archived) = (location(s3.port), west.named("archived"));
        let (one, two) = ("shards: 1\nreplicasPerShard: 0", "shards: 2\nreplicasPerShard: 0");
        east.create(&format!("{one}\nbackup: {{destination: {store}, continuous: true}}"));
        east.fill();
        east.world.wait_for_condition("cache", "ContinuousArchiving", "True");
        west.create(&format!("{two}\nbackup: {{destination: {store}}}\n{}", east.as_source(true)));
        let (node, written) = (east.primaries().remove(0), AtomicU64::new(0));
        let is_over = AtomicBool::new(false);
        let (direct, indirect) = scope(|scope| {
            let _stop = Stop(&is_over);
            scope.spawn(|| write(node, &written, &is_over));
            let direct = measure(west, "directly", &written);
            west.plugin("backup cache --backup-name of-standby");
            let verdict = west.plugin("verify-backup of-standby");
            println!("the standby's backup: {}", verdict.trim());
            assert!(verdict.contains("intact"));
            let archive = format!("{{source: {store}, cluster: cache.{}}}", east.world.namespace);
            archived.create(&format!("{two}\nstandby: {{archive: {archive}}}"));
            (direct, measure(archived, "through the archive", &written))
        });
        let content = east.content();
        west.catch_up();
        west.assert_holds(&content);
        // The archive of an idle source advances rarely, so the lag does not show its last write.
        let last = written.load(Relaxed) - 1;
        west.world.wait("the archive has the last write", WAIT_MAX, || {
            let get = |mut node: Connection| node.text(&format!("GET key:{}", last % KEYS));
            let values: Vec<_> = archived.primaries().into_iter().map(get).collect();
            (values.contains(&format!("{last:064}")) && archived.content() == content).then_some(())
        });
        for ((rate, lag), seconds) in [(direct, 1), (indirect, 10)] {
            assert!(rate >= 10_000.0, "the load reached only {rate:.0} writes a second");
            assert!(lag <= Duration::from_secs(seconds), "a lag of {lag:?}, above {seconds} s");
        }
    });
}
