//! The cost of 10,000 idle connections, and of 1,000 that request large replies and never read.
//!
//! One client reads a small value sequentially, with and without those connections. Its latency and
//! the server's memory are reported for both cases.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use holdfast_wire::resp::request;

use crate::Failure;
use crate::client::Client;
use crate::latency::{self, quantile_us};
use crate::servers::{Program, Server};

/// Connections that say nothing.
const IDLE: usize = 10_000;
/// Connections that ask and do not read.
const DEAF: usize = 1_000;
/// What each of those asks for.
const REQUESTS: usize = 10;
/// The value that they ask for.
const VALUE_BYTES: usize = 1 << 20;

/// What one server showed.
pub struct Crowd {
    /// 99th percentile in microseconds without the crowd, each run.
    pub alone_us: Vec<f64>,
    /// The same beside it.
    pub beside_us: Vec<f64>,
    /// Resident memory before, with the silent ones, and with all.
    pub rss_bytes: [u64; 3],
    /// Connections at the end.
    pub connected: u64,
}

/// Measures one server.
pub fn measure(program: &Program, runs: usize, seconds: f64) -> Result<Crowd, Failure> {
    let server = program.start()?;
    let mut client = server.client()?;
    let most = (IDLE + DEAF + 100).to_string();
    let said = client.ask(&["CONFIG", "SET", "maxclients", &most])?;
    if said.first() != Some(&b'+') {
        return Err(String::from_utf8_lossy(&said).trim().to_owned().into());
    }
    client.ask(&["SET", "small", "value"])?;
    client.ask(&[b"SET".as_slice(), b"big", &vec![b'x'; VALUE_BYTES]])?;
    let mut alone_us = latencies(&mut client, runs, seconds)?;
    let before = server.rss_bytes()?;
    let mut idle = Vec::new();
    for _ in 0..IDLE {
        idle.push(connect(&server)?);
    }
    settle(&mut client)?;
    let with_idle = server.rss_bytes()?;
    let mut deaf = Vec::new();
    for _ in 0..DEAF {
        let mut socket = connect(&server)?;
        let mut asked = Vec::new();
        (0..REQUESTS).for_each(|_| request::encode_into(&mut asked, &["GET", "big"]));
        socket.write_all(&asked)?;
        deaf.push(socket);
    }
    settle(&mut client)?;
    let beside_us = latencies(&mut client, runs, seconds)?;
    let with_all = server.rss_bytes()?;
    let connected = client.info("clients", "connected_clients")?;
    drop((idle, deaf));
    settle(&mut client)?;
    // Half of the quiet runs come after the crowd: so what the machine does else counts for both.
    alone_us.extend(latencies(&mut client, runs, seconds)?);
    Ok(Crowd { alone_us, beside_us, rss_bytes: [before, with_idle, with_all], connected })
}

/// A connection; the queue of those that wait to be accepted may be full for a while.
fn connect(server: &Server) -> Result<TcpStream, Failure> {
    Ok(TcpStream::connect_timeout(
        &([127, 0, 0, 1], server.port()).into(),
        Duration::from_secs(20),
    )?)
}

/// Until the server has accepted all and answered what it can.
fn settle(client: &mut Client) -> Result<(), Failure> {
    let mut last = (0, Instant::now());
    while last.1.elapsed() < Duration::from_secs(2) {
        std::thread::sleep(Duration::from_millis(100));
        let now = client.info("stats", "total_net_output_bytes")? >> 16;
        let count = client.info("clients", "connected_clients")?;
        if (now + (count << 32)) != last.0 {
            last = (now + (count << 32), Instant::now());
        }
    }
    Ok(())
}

fn latencies(client: &mut Client, runs: usize, seconds: f64) -> Result<Vec<f64>, Failure> {
    let mut all = Vec::new();
    for _ in 0..runs {
        let mut histogram = latency::histogram()?;
        let end = Instant::now() + Duration::from_secs_f64(seconds);
        while Instant::now() < end {
            let began = Instant::now();
            client.ask(&["GET", "small"])?;
            histogram.saturating_record(began.elapsed().as_nanos() as u64);
        }
        all.push(quantile_us(&histogram, 0.99));
    }
    all.sort_by(f64::total_cmp);
    Ok(all)
}

/// The figures as lines.
pub fn show(name: &str, crowd: &Crowd) {
    let median = |runs: &[f64]| runs.get(runs.len() / 2).copied().unwrap_or(0.0);
    let mut alone = crowd.alone_us.clone();
    alone.sort_by(f64::total_cmp);
    let (alone, beside) = (median(&alone), median(&crowd.beside_us));
    let [before, with_idle, with_all] = crowd.rss_bytes;
    let mb = |bytes: u64| bytes as f64 / 1e6;
    println!(
        "{name}: {} connections; memory {:.1} MB, +{:.1} MB by {IDLE} silent ones ({} bytes each), \
         +{:.1} MB by {DEAF} that ask for {REQUESTS} x {VALUE_BYTES} bytes and do not read: \
         +{:.1} MB in all",
        crowd.connected,
        mb(before),
        mb(with_idle.saturating_sub(before)),
        with_idle.saturating_sub(before) / IDLE as u64,
        mb(with_all.saturating_sub(with_idle)),
        mb(with_all.saturating_sub(before)),
    );
    println!(
        "{name}: p99 of one client {alone:.0} us alone, {beside:.0} us beside them: {:.2}x \
         (alone {:.0?}, beside {:.0?})",
        beside / alone,
        crowd.alone_us,
        crowd.beside_us,
    );
}
