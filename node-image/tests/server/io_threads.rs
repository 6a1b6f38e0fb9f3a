//! I/O threads. `HOLDFAST_IO_THREADS=3` runs the other tests with them too.

use std::net::Shutdown;
use std::time::Duration;

use holdfast_testkit::Connection;

use crate::harness::{Node, eventually, info};

fn start(extra: &[&str]) -> Node {
    Node::start(&[&["--io-threads", "3"], extra].concat())
}

/// The CPU time of each I/O thread.
fn cpu_times(pid: &str) -> Vec<u64> {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let time = |task: std::fs::DirEntry| {
        let read = |name| std::fs::read_to_string(task.path().join(name)).ok();
        read("comm").filter(|name| name.starts_with("io-"))?;
        read("schedstat")?.split(' ').next()?.parse().ok()
    };
    tasks.filter_map(time).collect()
}

#[test]
fn threads_share_the_connections_and_use_no_cpu_when_idle() {
    let node = start(&[]);
    let mut clients: Vec<_> = (0..16).map(|_| node.client()).collect();
    let pid = info(&mut clients[0], "process_id");
    eventually("they sleep", || {
        let before = cpu_times(&pid);
        std::thread::sleep(Duration::from_millis(1200));
        before == cpu_times(&pid)
    });
    let idle = cpu_times(&pid);
    assert!(clients.iter_mut().all(|client| info(client, "io_threads_active") == "1"));
    eventually("both worked", || {
        cpu_times(&pid).iter().zip(&idle).filter(|(a, b)| a > b).count() == 2
    });
}

#[test]
fn a_pipeline_larger_than_all_buffers_is_answered_in_order_after_its_eof() {
    let node = start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let mut client = Connection::open(node.port).unwrap();
    let value = |number: usize| "x".repeat(number * number);
    for number in 1..=400 {
        client.send(&["INCR", "count"]).unwrap();
        client.send(&["ECHO", &value(number)]).unwrap();
    }
    client.socket().shutdown(Shutdown::Write).unwrap();
    for number in 1..=400 {
        assert_eq!(client.read().unwrap(), number.to_string());
        assert!(client.read().unwrap() == value(number), "reply {number}");
    }
    assert!(client.read().is_err());
    eventually("it is closed", || info(&mut node.client(), "connected_clients") == "1");
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_at_its_limit() {
    let node = start(&["--client-output-buffer-limit", "pubsub 1mb 0 0"]);
    let (mut subscriber, mut publisher) = (node.client(), node.client());
    subscriber.ask("SUBSCRIBE news");
    let publish = format!("PUBLISH news {}", "x".repeat(50_000));
    assert_eq!(publisher.ask(&publish), "1");
    assert!((0..2000).any(|_| publisher.ask(&publish) == "0"));
}

#[test]
fn a_new_client_can_kill_a_busy_script() {
    let node = start(&["--busy-reply-threshold", "10"]);
    let mut client = node.client();
    client.send(&["EVAL", "while true do end", "0"]);
    eventually("it is killed", || node.client().ask("SCRIPT KILL") == "OK");
    assert!(crate::harness::text(&client.receive()).contains("killed"));
}
