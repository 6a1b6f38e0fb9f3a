//! Records the traffic that cluster mode would break, for `kubectl holdfast plan`.
//!
//! The rules for splitting are the gateway's own. A command with one key costs a few comparisons,
//! and no hash. The record has at most one entry for each command and cause, and limited lists of
//! hosts and terms. It ends with the process, or with standalone mode.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_wire::slot::{Slot, key_slot};
use holdfast_wire::traffic::{Cause, Finding, Report, TERM_GAP_MS_MAX};

use crate::engine::clients::{Client, ClientId, Multi};
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::spec::{Command, Flags, Group};
use crate::engine::dispatch::{Call, keys};
use crate::engine::gateway::admission::for_gateway;

const HOSTS_MAX: usize = 64;
const TERMS_MAX: usize = 64;
/// How often the host of an active client is recorded.
const HOST_PERIOD_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Traffic {
    /// All but the findings.
    report: Report,
    /// By the command's index.
    findings: BTreeMap<(usize, Cause), Finding>,
    script: Script,
    /// The positions of a request's keys. Kept for its allocation.
    positions: Vec<usize>,
}

/// What the latest script has done.
#[derive(Default)]
struct Script {
    slots: Slots,
    cause: Option<Cause>,
}

/// The slots of some keys.
#[derive(Default, Clone, Copy)]
struct Slots {
    first: Option<Slot>,
    are_several: bool,
}

impl Slots {
    fn add(&mut self, key: &[u8]) {
        if !self.are_several {
            let slot = key_slot(key);
            self.are_several = *self.first.get_or_insert(slot) != slot;
        }
    }

    fn add_keys(&mut self, command: &Command, args: &[&[u8]]) {
        keys::visit(command, args, |at, _| args.get(at).into_iter().for_each(|key| self.add(key)));
    }
}

/// Call after each command, also in a transaction or a script.
#[inline]
pub(crate) fn on_ran(core: &mut Core, call: Call, args: &[&[u8]]) {
    if !core.standalone.is_on() || call.origin != Origin::Client || call.woken {
        return;
    }
    let Some(client) = core.clients.get_mut(call.id).filter(|it| !it.is_peer()) else { return };
    let (traffic, command, now_ms) = (&mut core.standalone.traffic, call.command, core.now_ms);
    if now_ms.abs_diff(client.recorded_ms) >= HOST_PERIOD_MS && uses_data(command) {
        client.recorded_ms = now_ms;
        traffic.note_host(client, now_ms);
    }
    if call.in_exec && core.scripts.running.is_some() {
        traffic.script.slots.add_keys(command, args);
        if command.keys.is_empty() && for_gateway(command).needs_all_shards() {
            traffic.script.cause = Some(Cause::AllShardsInScript);
        }
    }
    if !(command.is_plain && command.has_one_key())
        && let Some(cause) = traffic.judge(client, command, args)
    {
        traffic.note(command, cause, now_ms);
    }
}

/// Call before a script or a function runs.
pub(crate) fn on_script(core: &mut Core, refuses_cluster: bool) {
    let cause = refuses_cluster.then_some(Cause::NoClusterFlag);
    core.standalone.traffic.script = Script { cause, ..Script::default() };
}

/// Call before EXEC forgets the watched keys.
pub(crate) fn on_exec(core: &mut Core, id: ClientId, multi: &Multi) {
    let is_recorded = |client: &&Client| !client.kind.is_own() && !client.is_peer();
    let client = core.clients.get(id).filter(is_recorded);
    let Some(client) = client.filter(|_| core.standalone.is_on()) else { return };
    let (mut slots, mut args) = (Slots::default(), Vec::new());
    // WATCH has been recorded itself, if its keys are in several slots.
    client.watching.iter().take(1).for_each(|(_, key)| slots.add(key));
    let found = multi.queued.iter().find_map(|(command, queued)| {
        if command.keys.is_empty() {
            let cause = Cause::AllShardsInTransaction;
            return for_gateway(command).needs_all_shards().then_some((*command, cause));
        }
        args.clear();
        args.extend(queued.iter().map(Vec::as_slice));
        slots.add_keys(command, &args);
        slots.are_several.then_some((*command, Cause::CrossSlotTransaction))
    });
    let Some((command, cause)) = found else { return };
    core.standalone.traffic.note(command, cause, core.now_ms);
}

/// Gives the record to the bus thread, which serves the control port. Called once a second.
pub(crate) fn publish(core: &mut Core) {
    let (is_on, serves, now_ms) = (core.standalone.is_on(), core.standalone.serves, core.now_ms);
    let traffic = &mut core.standalone.traffic;
    if is_on {
        traffic.note_time(serves, now_ms);
    } else {
        *traffic = Traffic::default();
    }
    let mut report = traffic.report.clone();
    report.findings = traffic.findings.values().cloned().collect();
    core.shared.traffic.store(Arc::new(report));
}

impl Traffic {
    /// Why a request that has run would not work, apart from the transaction that it is in.
    fn judge(&mut self, client: &Client, command: &Command, args: &[&[u8]]) -> Option<Cause> {
        // Every node has the subscriptions of a gateway's clients, whatever their slots.
        if command.keys.is_empty() || command.flags.has(Flags::PUBSUB) {
            return (command.name == "swapdb").then_some(Cause::Unsupported);
        }
        let (positions, mut slots) = (&mut self.positions, Slots::default());
        positions.clear();
        positions.shrink_to(1024);
        keys::visit(command, args, |at, _| positions.push(at));
        let is_script = command.group == Group::Scripting;
        let script = if is_script { std::mem::take(&mut self.script) } else { Script::default() };
        if command.name == "watch" {
            client.watching.iter().take(1).for_each(|(_, key)| slots.add(key));
        }
        let is_single = positions.len() < 2 && !is_script && slots.first.is_none();
        if !is_single && !for_gateway(command).splits(args, positions) {
            positions.iter().filter_map(|at| args.get(*at)).for_each(|key| slots.add(key));
        }
        let used = script.slots;
        if slots.are_several {
            Some(Cause::CrossSlot)
        } else if used.are_several || used.first.is_some() && used.first != slots.first {
            Some(Cause::UndeclaredSlot)
        } else if matches!(command.name, "sort" | "sort_ro") && has_pattern(args) {
            Some(Cause::SortPattern)
        } else {
            script.cause
        }
    }

    fn note(&mut self, command: &Command, cause: Cause, now_ms: i64) {
        let finding = self.findings.entry((command.place, cause)).or_insert_with(|| {
            let name = format!("{} {}", command.container, command.name);
            Finding::new(name.trim().to_uppercase(), cause)
        });
        (finding.count, finding.last_ms) = (finding.count + 1, now_ms);
    }

    #[cold]
    fn note_host(&mut self, client: &Client, now_ms: i64) {
        let address = (!client.is_stream()).then(|| client.address.parse::<SocketAddr>());
        // The Unix socket has no such address.
        let Some(Ok(address)) = address else { return };
        let (host, hosts) =
            (address.ip().to_canonical().to_string(), &mut self.report.direct_hosts);
        hosts.retain(|(known, _)| *known != host);
        hosts.push((host, now_ms));
        if hosts.len() > HOSTS_MAX {
            hosts.remove(0);
            self.report.has_more_hosts = true;
        }
    }

    /// A process that was frozen still believes that it serves, so a long gap ends a term.
    fn note_time(&mut self, serves: bool, now_ms: i64) {
        let report = &mut self.report;
        report.since_ms.get_or_insert(now_ms);
        report.is_primary = serves;
        match report.terms.last_mut() {
            _ if !serves => {}
            Some((_, end_ms)) if now_ms - *end_ms <= TERM_GAP_MS_MAX => *end_ms = now_ms,
            _ => report.terms.push((now_ms, now_ms)),
        }
        if report.terms.len() > TERMS_MAX {
            report.terms.remove(0);
        }
    }
}

/// False for what probes, exporters and replicas send, such as PING, INFO and REPLCONF.
fn uses_data(command: &Command) -> bool {
    command.flags.0 & (Flags::READONLY | Flags::WRITE | Flags::PUBSUB).0 != 0
        || !command.keys.is_empty()
}

/// Whether the options of SORT name other keys, as cluster mode judges that.
fn has_pattern(args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(2);
    while let Some(option) = options.next() {
        let [is_by, is_store, is_get] =
            ["BY", "STORE", "GET"].map(|name| option.eq_ignore_ascii_case(name.as_bytes()));
        let value = if is_by || is_store { options.next() } else { None };
        if is_get || is_by && value.is_some_and(|it| it.contains(&b'*')) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::clients::ClientKind;

    #[test]
    fn only_the_latest_hosts_and_terms_are_kept() {
        let mut traffic = Traffic::default();
        let id = ClientId { place: 0, serial: 1 };
        let mut client = Client::new(id, ClientKind::Normal, None, 0);
        for n in 0..100 {
            client.address = format!("10.0.0.{n}:1234");
            traffic.note_host(&client, n);
            for (ms, serves) in [(0, true), (1000, true), (2000, false)] {
                traffic.note_time(serves, n * 60_000 + ms);
            }
        }
        let report = traffic.report;
        assert_eq!((report.direct_hosts.len(), report.terms.len()), (HOSTS_MAX, TERMS_MAX));
        assert_eq!(report.direct_hosts.last(), Some(&("10.0.0.99".to_owned(), 99)));
        assert_eq!(report.terms.last(), Some(&(5_940_000, 5_941_000)));
        assert!(report.has_more_hosts && !report.is_primary && report.since_ms == Some(0));
    }
}
