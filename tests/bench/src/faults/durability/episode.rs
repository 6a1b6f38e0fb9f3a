//! One episode: clients work on three lists through a fault, until the cluster has recovered.
//!
//! The first two lists move if there is a migration. The third stays on the shard that is hit.
//! Behind gateways, each list has a counter in its slot.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_wire::slot::key_slot;
use rustix::process::Signal;

use super::Args;
use super::clients::{Clients, Role};
use super::history::{self, List, Tally};
use super::plain_clients::counter_of;
use super::plan::{Kind, Migration, Plan};
use super::shards::{RECOVERY, Shards, retry};
use crate::Failure;
use crate::client::text;
use crate::episodes::beside;
use crate::network::{self, Way};

/// Load before the fault and after the recovery.
const MARGIN: Duration = Duration::from_millis(300);
/// How long a fault waits for a failover. Durable mode may be right to refuse one.
const FAILOVER: Duration = Duration::from_secs(4);
/// What the source of a migration logs when the handoff begins, in Holdfast and in Valkey.
const HANDOFF: [&str; 2] = ["transferring slot ownership", "-> failover-paused"];
/// The number of lists that a migration moves.
const MOVING: usize = 2;
/// The list that only roaming clients write. A partitioned primary has no pending write that would
/// hold back a stale read of it.
const REMOTE: usize = 1;
/// The gateway that is on the minority's side of a partition, if there are two.
const ISOLATED_GATEWAY: usize = 1;

pub fn run(
    args: &Args,
    shards: &mut Shards,
    plan: &Plan,
    tally: &mut Tally,
) -> Result<(), Failure> {
    retry(RECOVERY, || shards.check_settled())?;
    let keys = retry(RECOVERY, || choose_keys(shards, plan))?;
    retry(RECOVERY, || shards.check_gateways(&keys))?;
    let clients = &Clients {
        servers: shards.cluster.servers.iter().map(|server| server.address()).collect(),
        seed: plan.seed,
        pace_ms: args.pace_ms,
        began: Instant::now(),
        is_over: AtomicBool::new(false),
    };
    shards.cluster.annotate_logs(&format!("clients start: {plan:?}"))?;
    let counters = keys.iter().filter(|_| args.gateways > 0).map(|key| counter_of(key));
    let mut lists: Vec<_> =
        keys.iter().cloned().chain(counters).map(|key| List { key, ..List::default() }).collect();
    let recovered = std::thread::scope(|scope| -> Result<(), Failure> {
        let (mut threads, mut plain_threads) = (Vec::new(), Vec::new());
        for (index, key) in keys.iter().enumerate() {
            let roles = roles(shards, plan, index);
            for (client, (gateway, pipeline)) in (roles.len()..).zip(plain_roles(shards, index)) {
                let run = move || clients.run_plain(client, gateway, pipeline, key);
                plain_threads.push((index, scope.spawn(run)));
            }
            for (client, role) in roles.into_iter().enumerate() {
                threads.push((index, scope.spawn(move || clients.run(client, role, key))));
            }
        }
        let disturbed = disturb(shards, plan, &keys, tally);
        clients.is_over.store(true, Relaxed);
        for (index, thread) in threads {
            lists[index].operations.extend(thread.join().map_err(|_| "a client panicked")?);
        }
        for (index, thread) in plain_threads {
            let [on_list, on_counter] = thread.join().map_err(|_| "a client panicked")??;
            lists[index].operations.extend(on_list);
            lists[keys.len() + index].operations.extend(on_counter);
        }
        disturbed?;
        let (lists, counters) = lists.split_at_mut(keys.len());
        for list in lists {
            list.content = retry(RECOVERY, || shards.read(&list.key))?.1;
        }
        for counter in counters {
            counter.count_to(retry(RECOVERY, || shards.count(&counter.key))?);
        }
        Ok(())
    });
    let path = shards.cluster.dir().join("history.json");
    history::save(&lists, &path)?;
    recovered?;
    history::check(args, &lists, &path, tally)
}

/// New keys in different slots. Those that move start on the target: see [`approach_handoff`].
fn choose_keys(shards: &Shards, plan: &Plan) -> Result<Vec<String>, Failure> {
    let home = plan.migration.map_or(plan.shard, |migration| migration.target);
    let mut keys: Vec<String> = Vec::new();
    for shard in [home, home, plan.shard] {
        let primary = shards.primary(shard)?;
        let key = (0..200).map(|n| format!("list:{}:{n}", plan.seed)).find(|key| {
            keys.iter().all(|other| key_slot(other.as_bytes()) != key_slot(key.as_bytes()))
                && primary.run_command(&format!("DEL {key}")).is_ok()
        });
        keys.push(key.ok_or_else(|| format!("{} accepts no writes", primary.ip))?);
    }
    Ok(keys)
}

/// The clients of a list: two that roam, and others at each node that may come to serve it.
/// Behind gateways, only a reader at each.
fn roles(shards: &Shards, plan: &Plan, list: usize) -> Vec<Role> {
    if !shards.gateways.is_empty() {
        return shards.gateways.iter().map(|gateway| Role::Reader(gateway.address)).collect();
    }
    let nodes = match plan.migration.filter(|_| list < MOVING) {
        Some(Migration { source, target, .. }) => {
            [source, target].map(|s| shards.members(s)).concat()
        }
        None => shards.members(plan.shard),
    };
    let mut roles = vec![Role::Roaming; 2];
    for address in nodes.into_iter().map(|n| shards.cluster.servers[n].address()) {
        roles.push(Role::Reader(address));
        roles.extend((list != REMOTE).then_some(Role::Writer(address)));
    }
    roles
}

/// The gateway and the longest pipeline of each plain client of a list.
fn plain_roles(shards: &Shards, list: usize) -> Vec<(SocketAddrV4, u32)> {
    let count = if list == REMOTE { ISOLATED_GATEWAY } else { usize::MAX };
    shards
        .gateways
        .iter()
        .take(count)
        .flat_map(|one| [(one.address, 1), (one.address, 8)])
        .collect()
}

/// Runs the fault, and waits until every list takes writes again.
fn disturb(
    shards: &mut Shards,
    plan: &Plan,
    keys: &[String],
    tally: &mut Tally,
) -> Result<(), Failure> {
    sleep(MARGIN);
    let mut members = shards.members(plan.shard);
    let primary = retry(RECOVERY, || {
        shards.check_settled()?;
        shards.primary_among(&members)
    })?;
    members.sort_by_key(|n| *n != primary);
    let victim_id = text(&shards.cluster.servers[members[plan.member]].ask("CLUSTER MYID")?);
    if let Some(migration) = plan.migration {
        approach_handoff(shards, &keys[..MOVING], migration)?;
        tally.migrations += 1;
    }
    inject(shards, plan, &members)?;
    shards.cluster.annotate_logs("the fault has begun")?;
    if plan.awaits_failover {
        await_failover(shards, &members);
    }
    sleep(plan.hold);
    release(shards, plan, &members, &victim_id)?;
    shards.cluster.annotate_logs("the fault has ended")?;
    if plan.migration.is_some() {
        tally.demoted += usize::from(shards.demote_second_primary(plan.shard, &keys[..MOVING])?);
    }
    retry(RECOVERY, || shards.check_settled())?;
    retry(RECOVERY, || shards.check_gateways(keys))?;
    let read_all = || keys.iter().map(|key| shards.read(key)).collect::<Result<Vec<_>, _>>();
    let before = retry(RECOVERY, read_all)?;
    sleep(MARGIN);
    let successor = retry(RECOVERY, || {
        if read_all()?.iter().zip(&before).any(|(now, before)| now == before) {
            return Err("a list takes no writes after the recovery".into());
        }
        shards.primary_among(&members)
    })?;
    tally.failovers += usize::from(successor != primary);
    tally.moved += usize::from(plan.migration.is_some_and(|m| m.target == before[0].0));
    Ok(())
}

/// Starts the migration and returns near its handoff. The durations depend on the subject and the
/// host, so the slots first move the other way to measure them.
fn approach_handoff(shards: &Shards, keys: &[String], migration: Migration) -> Result<(), Failure> {
    let Migration { source, target, in_handoff, at_percent } = migration;
    let start = |from, to| -> Result<Instant, Failure> {
        let mut log = File::open(retry(RECOVERY, || shards.primary(from))?.log())?;
        log.seek(SeekFrom::End(0))?;
        let (began, mut lines) = (shards.migrate(keys, from, to)?, String::new());
        while in_handoff && !HANDOFF.iter().any(|line| lines.contains(line)) {
            if began.elapsed() > RECOVERY {
                return Err("an undisturbed migration logged no handoff".into());
            }
            sleep(Duration::from_micros(300));
            log.read_to_string(&mut lines)?;
        }
        Ok(if in_handoff { Instant::now() } else { began })
    };
    let receiver = retry(RECOVERY, || shards.primary(source))?;
    let began = start(target, source)?;
    retry(RECOVERY, || receiver.run_command(&format!("LLEN {}", keys[0])))
        .map_err(|error| format!("an undisturbed migration did not complete {error}"))?;
    let delay = began.elapsed() * at_percent / 100;
    sleep(MARGIN);
    retry(RECOVERY, || shards.check_settled())?;
    shards.cluster.annotate_logs(&format!("migrating, with a fault after {delay:?}"))?;
    sleep(delay.saturating_sub(start(source, target)?.elapsed()));
    Ok(())
}

/// `members` begins with the old primary. The report counts the failovers that did happen.
fn await_failover(shards: &Shards, members: &[usize]) {
    let _ = retry(FAILOVER, || shards.primary_among(&members[1..]));
}

fn kill(shards: &mut Shards, nodes: &[usize]) -> Result<(), Failure> {
    nodes.iter().try_for_each(|n| shards.cluster.servers[*n].signal(Signal::KILL))?;
    nodes.iter().for_each(|n| shards.cluster.servers[*n].reap(Duration::ZERO));
    Ok(())
}

fn signal_gateway(shards: &Shards, plan: &Plan, signal: Signal) -> Result<(), Failure> {
    Ok(shards.gateways[plan.gateway].process.send_signal(signal)?)
}

fn inject(shards: &mut Shards, plan: &Plan, members: &[usize]) -> Result<(), Failure> {
    let victim = &shards.cluster.servers[members[plan.member]];
    let gateway = shards.gateways.get(ISOLATED_GATEWAY).map(|gateway| *gateway.address.ip());
    let side: Vec<_> =
        [victim.ip].into_iter().chain(gateway).flat_map(|ip| [ip, beside(ip)]).collect();
    match plan.kind {
        Kind::None => Ok(()),
        Kind::Kill | Kind::LostVolume => kill(shards, &[members[plan.member]]),
        Kind::ShardRestart => kill(shards, members),
        Kind::Stop | Kind::StopThenKill => victim.signal(Signal::STOP),
        Kind::Partition | Kind::CutThenKill => network::cut(&side, Way::Both),
        Kind::DropOutgoing => network::cut(&side, Way::Out),
        Kind::DropIncoming => network::cut(&side, Way::In),
        Kind::KillGateway => signal_gateway(shards, plan, Signal::KILL),
        Kind::StopGateway => signal_gateway(shards, plan, Signal::STOP),
        Kind::StopGatewayAndKill => {
            signal_gateway(shards, plan, Signal::STOP)?;
            kill(shards, &[members[plan.member]])
        }
    }
}

fn release(
    shards: &mut Shards,
    plan: &Plan,
    members: &[usize],
    victim_id: &str,
) -> Result<(), Failure> {
    let (primary, victim, subnet) = (members[0], members[plan.member], shards.cluster.subnet);
    match plan.kind {
        Kind::None => Ok(()),
        Kind::Kill => shards.cluster.start(victim),
        Kind::LostVolume => shards.replace(victim, victim_id),
        Kind::ShardRestart => {
            shards.cluster.start(victim)?;
            sleep(plan.hold);
            members.iter().filter(|n| **n != victim).try_for_each(|n| shards.cluster.start(*n))
        }
        Kind::Stop => shards.cluster.servers[victim].signal(Signal::CONT),
        Kind::Partition | Kind::DropOutgoing | Kind::DropIncoming => network::repair_subnet(subnet),
        Kind::CutThenKill | Kind::StopThenKill => {
            kill(shards, &[primary])?;
            // The partition moves to the dead primary, or the kernel would still deliver the
            // writes in its socket buffer.
            network::cut(&[shards.cluster.servers[primary].ip], Way::Both)?;
            shards.cluster.servers[victim].signal(Signal::CONT)?;
            await_failover(shards, members);
            sleep(MARGIN);
            network::repair_subnet(subnet)?;
            shards.cluster.start(primary)
        }
        Kind::KillGateway => shards.gateways[plan.gateway].start(),
        Kind::StopGateway => signal_gateway(shards, plan, Signal::CONT),
        Kind::StopGatewayAndKill => {
            shards.cluster.start(victim)?;
            signal_gateway(shards, plan, Signal::CONT)
        }
    }
}
