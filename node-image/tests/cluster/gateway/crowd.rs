//! The cluster of `crds/samples/gateway.yaml` holds 20,000 clients through a switchover.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_testkit::{Process, TIMEOUT, eventually};
use holdfast_wire::resp::request::encode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::Gateway;
use super::overload::{MIB, assert_peak_below, limited_cluster};

const NAME: &str = "gateway::crowd::the_sample_holds_20_000_clients_through_a_switchover";

/// Makes the test a process of clients, since one process may not have so many sockets. Its value
/// is a port, the number of clients, and the file whose creation stops them.
const CROWD: &str = "HOLDFAST_TEST_CROWD";

#[test]
#[ignore = "slow"]
fn the_sample_holds_20_000_clients_through_a_switchover() {
    if let Ok(value) = std::env::var(CROWD) {
        let [port, count, stop] = value.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!() };
        return count_each_second(port.parse().unwrap(), count.parse().unwrap(), Path::new(stop));
    }
    let (cluster, dir) = (limited_cluster(3, 1, 256 * MIB), tempfile::tempdir().unwrap());
    let gateways = [(); 2].map(|()| Gateway::start(&cluster, &["--maxmemory", "256mb"]));
    let stop = dir.path().join("stop");
    // A Service does not spread them evenly.
    let mut crowds = [(0, 10_500), (1, 9500)].map(|(at, count)| {
        let mut crowd = Process::new(std::env::current_exe().unwrap(), dir.path());
        crowd.add_args(&["--ignored", "--exact", NAME]);
        let value = format!("{CROWD}={} {count} {}", gateways[at].port, stop.display());
        crowd.spawn(&["env", &value]).unwrap();
        crowd
    });
    let sum = |name| gateways.iter().map(|one| one.metric(name).unwrap()).sum::<usize>();
    let mut go_on = || {
        let goal = sum("requests_total") + 5 * 20_000;
        eventually("five more rounds", || {
            assert!(crowds.iter_mut().all(Process::is_running));
            sum("requests_total") >= goal
        });
        assert_eq!(sum("clients"), 20_000);
    };
    go_on();
    // Every client has a stream on the first shard, even while it sends nothing there.
    cluster.switch_over(3);
    go_on();
    std::fs::write(&stop, "").unwrap();
    assert!(crowds.iter_mut().all(|crowd| crowd.wait_for(TIMEOUT).unwrap().success()));
    cluster.nodes.iter().for_each(|node| assert_peak_below(node, 256 * MIB / 3));
    gateways.iter().for_each(|gateway| assert_peak_below(&gateway.process, 512 * MIB / 4));
}

/// Each client increments a counter on each shard in turn, and checks every reply.
fn count_each_second(port: u16, count: usize, stop: &Path) {
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).unwrap();
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut clients: Vec<TcpStream> = (0..count).map(connect).collect();
    for round in (0..120).take_while(|_| !stop.exists()) {
        let (began, expected) = (Instant::now(), format!(":{}\r\n", round / 3 + 1));
        for (number, client) in clients.iter_mut().enumerate() {
            let key = format!("{{{}}}{port}:{number}", ["a", "b", "c"][(round + number) % 3]);
            client.write_all(&encode(&["INCR", &key])).unwrap();
        }
        for client in &mut clients {
            let mut reply = vec![0; expected.len()];
            client.read_exact(&mut reply).unwrap();
            assert_eq!(String::from_utf8_lossy(&reply), expected);
        }
        std::thread::sleep(Duration::from_secs(1).saturating_sub(began.elapsed()));
    }
}
