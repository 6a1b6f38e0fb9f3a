//! Watches a standby during the episodes, and compares it with its source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use holdfast_testkit::field;
use serde_json::{Value, json};

use super::{Check, Verdict, Violation, content, eventually, resources, search, status};
use crate::client::{Client, command};
use crate::cluster::{Cluster, Pod, condition, text};
use crate::plan::Plan;
use crate::standby::{NAME, Route};
use crate::workload::{Workload, leaves};
use crate::{log, now_ms, time};

/// A key's type, its expiry and a hash of its value. The payloads of some types depend on their
/// history. Where only the size is taken, the workload's own query compares the rest.
const DIGEST: &str = "\
    local key, call, parts = KEYS[1], redis.call, {} \
    local kind = call('TYPE', key).ok \
    local reads = {string = 'GET', stream = 'XLEN', array = 'ARLEN', vectorset = 'VCARD'} \
    if kind == 'list' then parts = call('LRANGE', key, 0, -1) \
    elseif kind == 'hash' then \
      for at, name in ipairs(call('HKEYS', key)) do \
        local expiry = string.format(' %.0f ', call('HPEXPIRETIME', key, 'FIELDS', 1, name)[1]) \
        parts[at] = name .. expiry .. redis.sha1hex(call('HGET', key, name) or '') \
      end \
      table.sort(parts) \
    else parts = {call(reads[kind] or 'DUMP', key) or ''} end \
    return {kind, call('PEXPIRETIME', key), #parts, redis.sha1hex(table.concat(parts, ','))}";

pub(crate) struct Standby<'a> {
    pub(crate) cluster: Cluster<'a>,
    source: &'a Cluster<'a>,
    route: Route,
    /// The first answer without an old key since the last check.
    emptied: Mutex<Option<String>>,
    /// The first crash of one of its processes.
    crash: Mutex<Option<Violation>>,
}

impl<'a> Standby<'a> {
    pub(crate) fn create(of: &'a Cluster<'a>, spec: &Value, plan: &Plan) -> Self {
        let mut spec = spec.clone();
        json_patch::merge(&mut spec, &json!({"standby": plan.route.to(of.name, &plan.spec)}));
        let cluster = Cluster::create(of.platform, NAME, &spec);
        let (emptied, crash) = Default::default();
        Self { cluster, source: of, route: plan.route, emptied, crash }
    }

    /// Does what a user must after a change of the source's password, TLS or backup settings.
    pub(crate) fn point_at(&self, source_spec: &Value) {
        edit(&self.cluster, self.route.to(self.source.name, source_spec));
    }

    pub(crate) fn watch(&self, is_over: &AtomicBool) {
        while !is_over.load(Relaxed) {
            self.probe();
            std::thread::sleep(Duration::from_millis(700));
        }
    }

    /// Reads the keys that are written only once. A node may refuse that, but not lack them.
    fn probe(&self) {
        if let Err(violation) = self.cluster.refresh().iter().try_for_each(resources::check_process)
        {
            self.crash.lock().unwrap().get_or_insert(violation);
        }
        let client = &mut Client::new(&self.cluster, now_ms() as u64);
        for _ in 0..6 {
            let group = client.random.below(content::CONSTANT_GROUPS);
            let keys: Vec<_> = content::constant_keys(group).collect();
            let request = [[command("MGET"), keys.clone()].concat()];
            let Ok(reply) = client.call(&request).or_else(|_| client.call(&request)) else {
                return;
            };
            if leaves(&reply) != keys {
                let seen = format!("at {}, it lacked old keys of group {group}", time(now_ms()));
                self.emptied.lock().unwrap().get_or_insert(seen);
            }
        }
    }

    /// A request that fails there is repaired by a copy, so no comparison would show it.
    pub(crate) fn check_log(&self) -> Verdict {
        let log = self.cluster.platform.world.kubectl(&["logs", &format!("{NAME}-standby-0")]);
        let failure = log.lines().find(|line| line.contains("copying that slot again"));
        failure.map_or(Ok(()), |line| Err(Check::Standby.violation(line)))
    }

    /// At rest. `has_lost` says that the source has lost acknowledged writes since the last check.
    /// Returns how often the standby needed consent.
    pub(crate) fn check(&self, spec: &Value, all: &[Workload], has_lost: bool) -> Verdict<usize> {
        let mut consents = BTreeSet::new();
        self.point_at(spec);
        let mut follows = || {
            let object = self.cluster.object();
            if let Some(id) = object["status"]["standby"]["dataLossId"].as_str()
                && has_lost
                && consents.insert(id.to_owned())
            {
                log(format!("the user accepts: {}", object["status"]["standby"]["message"]));
                edit(&self.cluster, json!({"acceptDataLoss": id}));
            }
            is_following(&object)?;
            is_equal(&self.cluster, self.source)
        };
        // The agent backs off while it is refused, and may then have to copy everything.
        eventually(&mut follows).or_else(|_| eventually(&mut follows))?;
        has_same_workloads(&self.cluster, self.source, all)?;
        self.probe();
        self.crash.lock().unwrap().take().map_or(Ok(()), Err)?;
        let emptied = self.emptied.lock().unwrap().take().filter(|_| !has_lost);
        emptied.map_or(Ok(consents.len()), |seen| Err(Check::Standby.violation(seen)))
    }
}

pub(super) fn edit(cluster: &Cluster<'_>, fields: Value) {
    cluster.patch(&json!({"spec": {"standby": fields}}));
}

pub(super) fn is_following(object: &Value) -> Verdict {
    ["Standby", "Ready"].into_iter().try_for_each(|kind| {
        let (found, name) = (condition(object, kind), text(&object["metadata"]["name"]));
        Check::Standby.require(found["status"] == "True", || {
            format!("{name} is not {kind}, {}: {}", text(&found["reason"]), text(&found["message"]))
        })
    })
}

pub(super) fn is_equal(copy: &Cluster<'_>, original: &Cluster<'_>) -> Verdict {
    let (found, expected) = (digests(copy)?, digests(original)?);
    let names: BTreeSet<_> = found.keys().chain(expected.keys()).collect();
    let different: Vec<_> =
        names.iter().filter(|it| found.get(**it) != expected.get(**it)).collect();
    different.first().map_or(Ok(()), |name| {
        let (count, found, expected) = (different.len(), found.get(**name), expected.get(**name));
        Err(Check::Standby.violation(format!(
            "{} differs in {count} entries; {name} is {found:?} instead of {expected:?}",
            copy.name
        )))
    })
}

/// The keys of both databases, the libraries and the names of the indexes, on all primaries.
fn digests(cluster: &Cluster<'_>) -> Verdict<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for pod in cluster.refresh().into_iter().filter(Pod::has_data) {
        let mut node = status::connect(cluster, &pod)?;
        if field(&node.text("INFO replication"), "role") != "master" {
            continue;
        }
        let mut ask = |request: Vec<String>| {
            let silent = |error| Check::Standby.violation(format!("{}: {error}", pod.name));
            node.call(&[request]).map_err(silent)
        };
        for line in ["FUNCTION LIST WITHCODE", "FT._LIST"] {
            let parts = leaves(&ask(command(line))?);
            all.extend(parts.into_iter().map(|it| (format!("{line}: {it:?}"), "there".to_owned())));
        }
        for database in 0..2 {
            if leaves(&ask(command(format!("SELECT {database}")))?) != ["OK"] {
                break;
            }
            for key in leaves(&ask(command("KEYS *"))?) {
                let request = ["EVAL_RO", DIGEST, "1", &key].map(str::to_owned);
                let digest = leaves(&ask(request.into())?).join(" ");
                // Equal errors must not pass for equal values.
                Check::Standby.require(!digest.starts_with('-'), || {
                    format!("{key} on {}: {digest}", pod.name)
                })?;
                all.insert(format!("{key} in database {database}"), digest);
            }
        }
    }
    Ok(all)
}

/// Each workload has the same whole writes, and the index finds its documents by tag and by vector.
pub(super) fn has_same_workloads(
    copy: &Cluster<'_>,
    original: &Cluster<'_>,
    all: &[Workload],
) -> Verdict {
    for workload in all {
        let expected = content::read(original, workload)?;
        let found = search::check(copy, workload).and_then(|()| content::read(copy, workload));
        let found = found.map_err(|it| Check::Standby.violation(it.message))?;
        Check::Standby.require(found == expected, || {
            let (found, expected) = (found.log.len(), expected.log.len());
            format!("{} differs on {}, with {found} of {expected} writes", workload.tag, copy.name)
        })?;
    }
    Ok(())
}
