//! Latency at a fixed request rate (an open loop).
//!
//! A closed loop sends a slow server fewer requests, which hides stalls (coordinated omission).
//! Here the schedule is fixed in advance and is the same for both servers. Latency counts from the
//! time a request was due. The generator busy-polls its sockets, so that its own timers add
//! nothing. Choose a rate that the slower server can sustain.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};

use crate::Failure;
use crate::latency::{self, quantile_us};
use crate::load::{Connection, Seen, Shape};
use crate::servers::Server;
use crate::workloads::{Keys, Random, Workload};

/// How long the last replies may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The share of the time that is not measured, at its start.
const WARM_UP: f64 = 0.1;

/// What a run showed, in microseconds.
#[derive(Debug, Clone, Copy)]
pub struct Paced {
    /// Half of the requests took at most so long.
    pub p50_us: f64,
    /// 99 % of them.
    pub p99_us: f64,
    /// 99.9 % of them.
    pub p999_us: f64,
}

/// One run; `None` when the server does not know the command.
pub fn run(
    server: &Server,
    workload: &Workload,
    keys: &Keys,
    shape: Shape,
    per_second: f64,
) -> Result<Option<Paced>, Failure> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    let mut random = Random(shape.seed.wrapping_mul(0x1234_5678_9ABC_DEF1) + 1);
    let mut all = Vec::new();
    for index in 0..shape.connections {
        let mut connection = Connection::new(server.port())?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut connection.socket, Token(index), interest)?;
        all.push((connection, VecDeque::new()));
    }
    let mut scratch = vec![0; 64 * 1024];
    let mut times = latency::histogram()?;
    let total = (shape.seconds * per_second) as u64;
    let measured_from = (total as f64 * WARM_UP) as u64;
    let due = |number: u64| Duration::from_secs_f64(number as f64 / per_second);
    let (mut sent, mut done) = (0, 0);
    let began = Instant::now();
    while done < total {
        if began.elapsed() > due(total) + TIMEOUT {
            return Err(format!("the server cannot bear {per_second} requests a second").into());
        }
        while sent < total && due(sent) <= began.elapsed() {
            let index = sent as usize % all.len();
            if let Some((connection, waiting)) = all.get_mut(index) {
                connection.add(workload, keys, &mut random)?;
                waiting.push_back(sent);
            }
            sent += 1;
        }
        poll.poll(&mut events, Some(Duration::ZERO))?;
        for event in &events {
            let Some((connection, waiting)) = all.get_mut(event.token().0) else { continue };
            if event.is_writable() {
                connection.send()?;
            }
            let missing = connection.missing;
            if connection.receive(&mut scratch)? == Seen::Refused {
                return Ok(None);
            }
            let now = began.elapsed();
            for number in waiting.drain(..missing - connection.missing) {
                done += 1;
                if number >= measured_from {
                    times.saturating_record(now.saturating_sub(due(number)).as_nanos() as u64);
                }
            }
        }
    }
    Ok(Some(Paced {
        p50_us: quantile_us(&times, 0.5),
        p99_us: quantile_us(&times, 0.99),
        p999_us: quantile_us(&times, 0.999),
    }))
}
