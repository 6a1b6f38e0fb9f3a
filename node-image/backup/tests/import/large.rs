//! A large import under idle timeouts. `.ci/bench large-import` runs it at its full size.

use std::time::{Duration, Instant};

use holdfast_testkit::poll;
use holdfast_wire::backup_agent::{Cutover, Job};
use holdfast_wire::resp::request::encode_into;

use crate::every_write::send_all;
use crate::harness::{Import, Source};

const TIMEOUT: Duration = Duration::from_secs(900);
const BATCH_KEYS: usize = 100_000;
const KEYS_PER_ELEMENT: usize = 500;

/// Sets `keys` strings, and a list with 20 random bytes for each of them: 200 MB for 10 million.
/// It waits for this many replicas, so that their output buffers stay small.
fn fill(source: &Source, keys: usize, replicas: usize) {
    let (mut client, mut element) = (source.connect(), vec![0; 20 * KEYS_PER_ELEMENT]);
    for first in (0..keys).step_by(BATCH_KEYS) {
        let mut requests = Vec::new();
        for key in first..first + BATCH_KEYS {
            encode_into(&mut requests, &["SET", &format!("key:{key}"), &format!("value:{key}")]);
            if key.is_multiple_of(KEYS_PER_ELEMENT) {
                getrandom::fill(&mut element).unwrap();
                encode_into(&mut requests, &[b"RPUSH", &b"large"[..], &element]);
            }
        }
        client.pipeline(&requests, BATCH_KEYS + BATCH_KEYS / KEYS_PER_ELEMENT);
        assert_eq!(client.text(&format!("WAIT {replicas} 30000")), replicas.to_string());
    }
}

#[test]
#[ignore = "needs Redis 8.8"]
fn many_keys_and_a_large_one_need_one_copy_under_timeouts_and_every_write() {
    let keys = std::env::var("HOLDFAST_IMPORT_KEYS").map_or(100_000, |keys| keys.parse().unwrap());
    let source = Source::release("redis-8.8.0", &["--timeout", "5"]);
    fill(&source, keys, 0);
    let memory = (100 * keys + (16 << 20)).to_string();
    let config = ["timeout", "5", "maxmemory", &memory, "maxmemory-clients", "5%"];
    let mut import = Import::start_with(3, &config, Job::Import(source.job()));

    let started = Instant::now();
    poll(TIMEOUT, || import.state()?.lag).expect("the import follows");
    let copy_time = started.elapsed();
    assert_eq!(import.keys(), keys as u64 + 1);
    // FLUSHALL is among the writes, so the keys come a second time, through the stream.
    send_all(&source, false);
    fill(&source, keys, 1);
    std::thread::sleep(Duration::from_secs(8));

    let started = Instant::now();
    let request = Cutover { id: "full".to_owned(), full: true, ..Cutover::default() };
    import.instructions.cutover = Some(request);
    let is_over =
        || import.state().filter(|it| it.load.is_finished || it.refused_cutover.is_some());
    assert_eq!(poll(TIMEOUT, is_over).expect("the cutover ends").refused_cutover, None);
    let (summary, cutover_time) = (import.open(), started.elapsed());

    assert_eq!((import.copies(), source.info("sync_full")), (1, "1".to_owned()));
    assert_eq!(import.keys().to_string(), source.ask("DBSIZE"));
    assert!(import.keys() > keys as u64);
    let length = (keys / KEYS_PER_ELEMENT).to_string();
    assert!(import.nodes.iter().any(|node| node.ask("LLEN large") == length));
    let peak_mib = import.agent.status("VmHWM").unwrap() >> 10;
    println!("{summary}: copy {copy_time:.1?}, cutover {cutover_time:.1?}, agent {peak_mib} MiB");
}
