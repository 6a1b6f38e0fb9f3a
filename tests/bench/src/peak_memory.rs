//! The node's peak memory during a simultaneous save, full sync and slot migration, under full
//! write load. `persistence.rs` measures saves and syncs separately.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Instant;

use holdfast_wire::resp::request::encode_into;

use crate::Failure;
use crate::cgroup::Confined;
use crate::client::Client;
use crate::persistence::{KEY_BYTES, POLL_INTERVAL, TIMEOUT, value};
use crate::servers::{Program, SLOTS_END, Server};
use crate::workloads::{Keys, Random};

const PIPELINE: usize = 16;
/// The memory limit that the node must survive, relative to its memory at rest.
const LIMIT_TIMES: f64 = 1.1;

/// Measures once with so many bytes of data, half of which move.
pub fn measure(program: &Program, bytes: f64) -> Result<(), Failure> {
    let confined = Confined::new().inspect_err(|why| println!("NO LIMIT of memory: {why}")).ok();
    let (keys, source) = (Keys::new(bytes as usize / KEY_BYTES, true), program.start()?);
    confined.iter().try_for_each(|group| group.add(source.process()))?;
    let mut client = source.client()?;
    let (replica, target) = (join(program, 2, &mut client)?, join(program, 4, &mut client)?);
    let mut random = Random(1);
    for key in keys.iter() {
        client.say(&[b"SET", &key[..], value(&mut random)])?;
    }
    client.ask(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"])?;
    if let Some(group) = &confined {
        println!("the kernel allows it {} MB", group.limit(LIMIT_TIMES)? / 1_000_000);
    }
    let (rest_bytes, began) = (source.rss_bytes()?, Instant::now());
    run_command(&mut replica.client()?, &format!("CLUSTER REPLICATE {}", id(&source)?))?;
    let (last, to) = (SLOTS_END / 2, id(&target)?);
    run_command(&mut client, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {last} NODE {to}"))?;
    run_command(&mut client, "BGSAVE")?;
    let mut load = BufReader::new(TcpStream::connect(("127.0.0.1", source.port()))?);
    let (mut peak_bytes, mut writes) = (rest_bytes, 0);
    while !is_done(&mut client)? {
        if began.elapsed() > TIMEOUT {
            return Err("it does not end".into());
        }
        writes += write_a_while(&mut load, &keys, &mut random)?;
        peak_bytes = peak_bytes.max(source.rss_bytes()?);
    }
    let (took_s, syncs) = (began.elapsed().as_secs_f64(), client.info("stats", "sync_full")?);
    println!(
        "{} MB at rest, {:.3} times that at the peak; {took_s:.1} s, {:.0} writes a second, \
         {syncs} full sync(s)",
        rest_bytes / 1_000_000,
        peak_bytes as f64 / rest_bytes as f64,
        writes as f64 / took_s
    );
    Ok(())
}

/// A node without slots, so many ports further. It is known to all by the time the data is there.
fn join(program: &Program, ports: u16, member: &mut Client) -> Result<Server, Failure> {
    let options = ["--cluster-enabled", "yes", "--cluster-require-full-coverage", "no"];
    let server = Program { cluster: false, ..program.beside(ports) }.start_with(&options)?;
    run_command(member, &format!("CLUSTER MEET 127.0.0.1 {}", server.port()))?;
    Ok(server)
}

fn run_command(client: &mut Client, line: &str) -> Result<String, Failure> {
    let reply = String::from_utf8(client.ask(&line.split(' ').collect::<Vec<_>>())?)?;
    if reply.starts_with('-') { Err(format!("{line}: {reply}").into()) } else { Ok(reply) }
}

fn id(server: &Server) -> Result<String, Failure> {
    Ok(run_command(&mut server.client()?, "CLUSTER MYID")?
        .lines()
        .nth(1)
        .unwrap_or_default()
        .to_owned())
}

fn is_done(client: &mut Client) -> Result<bool, Failure> {
    let job = run_command(client, "CLUSTER GETSLOTMIGRATIONS")?;
    if job.contains("failed") || !client.reports("persistence", "rdb_last_bgsave_status:ok")? {
        return Err(format!("the save or the migration failed: {job}").into());
    }
    Ok(job.contains("success")
        && client.info("persistence", "rdb_bgsave_in_progress")? == 0
        && client.reports("replication", "state=online")?)
}

/// Tells how many writes were taken: those for slots that have left are not.
fn write_a_while(
    load: &mut BufReader<TcpStream>,
    keys: &Keys,
    random: &mut Random,
) -> Result<usize, Failure> {
    let (began, mut taken, mut requests) = (Instant::now(), 0, Vec::new());
    while began.elapsed() < POLL_INTERVAL {
        requests.clear();
        for _ in 0..PIPELINE {
            encode_into(&mut requests, &[b"SET", keys.any(random), value(random)]);
        }
        load.get_mut().write_all(&requests)?;
        for reply in load.lines().take(PIPELINE) {
            taken += usize::from(reply? == "+OK");
        }
    }
    Ok(taken)
}
