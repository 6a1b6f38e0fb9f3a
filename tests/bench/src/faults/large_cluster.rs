//! How fast many nodes on one host form a cluster, and what the cluster costs when idle.
//!
//! Half of the nodes are primaries and half are replicas. There are no clients, so all CPU time and
//! network traffic belong to the cluster bus.

use std::net::SocketAddrV4;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_testkit::{eventually, until};

use crate::Failure;
use crate::client::{connect, text};
use crate::nodes::{Cluster, Program, Server};

const CONTROL_PORT: u16 = 7001;
const SLOTS: usize = 16_384;
/// How long the nodes are watched at rest.
const WATCHED: Duration = Duration::from_secs(30);
/// While they get to know each other, something is said so often.
const SAID_EVERY: Duration = Duration::from_secs(10);
/// How long they may take to know each other.
const TIMEOUT: Duration = Duration::from_mins(5);

/// Forms a cluster of so many nodes and prints its figures. They include the arbiters' work.
pub fn run(program: &Rc<Program>, count: usize, has_arbiters: bool) -> Result<(), Failure> {
    let start = Instant::now();
    let say = |what: &str| {
        println!("{:<10} {:>5.1} s: {what}", program.name, start.elapsed().as_secs_f64());
    };
    let mut cluster = Cluster::empty()?;
    for _ in 0..count {
        cluster.add(program)?;
    }
    say(&format!("{count} nodes run"));
    let begin = Instant::now();
    let (primaries, replicas) = cluster.servers.split_at(count.div_ceil(2));
    let border = |n: usize| SLOTS * n / primaries.len();
    for (n, server) in cluster.servers.iter().enumerate() {
        server.run_command(&format!("CLUSTER SET-CONFIG-EPOCH {}", n + 1))?;
    }
    for (n, server) in primaries.iter().enumerate() {
        server.run_command(&format!(
            "CLUSTER ADDSLOTSRANGE {} {}",
            border(n),
            border(n + 1) - 1
        ))?;
    }
    let (first, others) = cluster.servers.split_first().ok_or("no servers")?;
    for other in others {
        first.meet(other)?;
    }
    say("they are told of each other");
    let mut said = Instant::now();
    while let Some(ip) = cluster.foreign_node() {
        if said.elapsed() > SAID_EVERY {
            say(&format!("{ip} does not know everybody yet"));
            said = Instant::now();
        }
        if begin.elapsed() > TIMEOUT {
            return Err(format!("{ip} does not know everybody after {TIMEOUT:?}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let known = begin.elapsed();
    say("they know each other");
    for (primary, replica) in primaries.iter().zip(replicas) {
        replica.follow(primary)?;
    }
    say("half of them follow the others");
    for server in &cluster.servers {
        server.wait_well(TIMEOUT)?;
    }
    if has_arbiters {
        add_arbiters(&mut cluster, program)?;
    }
    let whole = begin.elapsed();
    say("they are whole, and watched at rest");
    std::thread::sleep(Duration::from_secs(15));
    let before = (work(&cluster)?, traffic()?, Instant::now());
    std::thread::sleep(WATCHED);
    let (seconds, nodes) = (before.2.elapsed().as_secs_f64(), count as f64);
    let milliseconds = (work(&cluster)? - before.0) * 1000.0 / seconds / nodes;
    let kilobytes = (traffic()? - before.1) as f64 / 1000.0 / seconds / nodes;
    println!(
        "{:<10} {count} nodes know each other after {:.1} s and are whole after {:.1} s; at rest a node \
         works {milliseconds:.2} ms a second and sends {kilobytes:.1} kB a second",
        program.name,
        known.as_secs_f64(),
        whole.as_secs_f64(),
    );
    Ok(())
}

/// Makes three more nodes the voters, as the operator does in a large cluster.
fn add_arbiters(cluster: &mut Cluster, program: &Program) -> Result<(), Failure> {
    let password = cluster.dir().join("password");
    std::fs::write(&password, "secret")?;
    let more =
        format!("--holdfast-arbiter yes --control-port {CONTROL_PORT} --control-password-file");
    let more = more.split(' ').map(str::to_owned).chain([password.display().to_string()]);
    let options = program.options.iter().cloned().chain(more).collect();
    let arbiter = Program { name: String::new(), path: program.path.clone(), options };
    let (mut command, mut controls) = ("HOLDFAST VOTERS".to_owned(), Vec::new());
    for _ in 0..3 {
        let at = cluster.spawn(&arbiter)?;
        let ip = cluster.servers[at].ip;
        let mut control = until("the arbiter listens", || {
            connect(ip, SocketAddrV4::new(ip, CONTROL_PORT), TIMEOUT).ok()
        });
        control.request(&["AUTH", "holdfast", "secret"])?;
        command = format!("{command} {}", text(&control.request(&["CLUSTER", "MYID"])?));
        cluster.servers[0].meet(&cluster.servers[at])?;
        controls.push(control);
    }
    eventually("the arbiters know each other", || controls[0].text(&command) == "OK");
    Ok(())
}

/// Processor time of all nodes so far, in seconds.
fn work(cluster: &Cluster) -> Result<f64, Failure> {
    let of = |server: &Server| -> Result<f64, Failure> {
        let pid = server.pid().ok_or("a server is dead")?;
        let mut seconds = 0.0;
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            let stat = std::fs::read_to_string(thread?.path().join("schedstat"))?;
            seconds += stat.split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9;
        }
        Ok(seconds)
    };
    cluster.servers.iter().map(of).sum()
}

/// Bytes that have passed the loopback device of this network.
fn traffic() -> Result<u64, Failure> {
    let devices = std::fs::read_to_string("/proc/self/net/dev")?;
    let lo = devices.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    let bytes = lo.and_then(|line| line.split_whitespace().next()).ok_or("no loopback device")?;
    Ok(bytes.parse()?)
}
