//! Reads a workload's keys, and checks that they hold whole writes.

use std::collections::BTreeSet;

use holdfast_wire::resp::Value;

use super::{Check, Verdict, eventually};
use crate::client::{Client, Command, Connection, Failure, command};
use crate::cluster::{Cluster, Pod};
use crate::workload::{Kind, LARGE_FIELDS, TYPES_KEYS, Workload, leaves};

/// The ID in each field of the large hash, which is too large for one reply.
const FIELD_IDS: &str = "\
    local ids = {} \
    for field = 0, ARGV[1] - 1 do \
      local value = redis.call('HGET', KEYS[1], field) \
      if value then ids[#ids + 1] = value:sub(-8) end \
    end \
    return ids";

/// The even IDs whose key or field is missing or has no TTL, and the odd ones with a long TTL.
const WRONG_TTLS: &str = "\
    local ids = {} \
    for _, id in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do \
      local field = redis.call('HPTTL', ARGV[1] .. 'hash', 'FIELDS', 1, id)[1] \
      for _, ttl in ipairs({field, redis.call('PTTL', ARGV[1] .. id)}) do \
        if ttl == -1 or (ttl > 200) ~= (id % 2 == 0) then ids[#ids + 1] = id end \
      end \
    end \
    return ids";

/// The keys of [`Kind::Types`] that disagree with the log.
const WRONG_TYPES: &str = "\
    local log, json, bloom, cuckoo, cms, topk, tdigest, series, compacted, array, vectors = \
      unpack(KEYS) \
    local ids, wrong, call = redis.call('LRANGE', log, 0, -1), {}, redis.call \
    local function check(key, holds) if not holds then wrong[#wrong + 1] = key end end \
    if call('EXISTS', unpack(KEYS)) ~= (#ids > 0 and #KEYS or 0) then return KEYS end \
    if #ids == 0 then return wrong end \
    local function fact(command, key, name) \
      local facts = call(command, key) \
      for at = 1, #facts, 2 do \
        if (facts[at].ok or facts[at]) == name then return facts[at + 1] end \
      end \
    end \
    local function values(samples) \
      for at, sample in ipairs(samples) do samples[at] = sample[2].ok or sample[2] end \
      return table.concat(samples, ',') \
    end \
    local all = table.concat(ids, ',') \
    check(json, call('JSON.GET', json, '.ids') == '[' .. all .. ']') \
    for _, id in ipairs(ids) do \
      check(bloom, call('BF.EXISTS', bloom, id) == 1) \
      check(cuckoo, call('CF.EXISTS', cuckoo, id) == 1) \
      check(vectors, call('VGETATTR', vectors, id) == id) \
    end \
    check(vectors, #call('VSIM', vectors, 'VALUES', 3, 1, 2, 3) == math.min(#ids, 10)) \
    check(vectors, call('VCARD', vectors) == #ids) \
    check(cuckoo, fact('CF.INFO', cuckoo, 'Number of items inserted') == #ids) \
    check(cms, fact('CMS.INFO', cms, 'count') == 2 * #ids) \
    check(cms, call('CMS.QUERY', cms, 'all')[1] >= #ids) \
    check(topk, #call('TOPK.LIST', topk) > 0) \
    check(tdigest, fact('TDIGEST.INFO', tdigest, 'Observations') == #ids) \
    check(series, values(call('TS.RANGE', series, '-', '+')) == all) \
    check(compacted, values(call('TS.RANGE', compacted, '-', '+', 'LATEST')) == all) \
    check(array, table.concat(call('ARGETRANGE', array, 0, call('ARLEN', array) - 1), ',') == all) \
    return wrong";

/// The groups of keys that are written only once, on all shards.
pub(crate) const CONSTANT_GROUPS: usize = 24;
const CONSTANT_KEYS: usize = 20;

#[derive(PartialEq, Eq)]
pub(crate) struct Content {
    /// The writes that the server has, in its order.
    pub(crate) log: Vec<usize>,
    /// The jobs that no worker has taken.
    pub(crate) waiting: Vec<usize>,
    /// The jobs of a stream that are neither waiting nor pending.
    pub(crate) finished: Vec<usize>,
}

/// The transaction that reads everything.
pub(crate) fn query(workload: &Workload) -> Vec<Command> {
    let one = |line: &str| workload.command(line);
    let script = |code: &str, rest: &str| [vec!["EVAL_RO".into(), code.into()], one(rest)].concat();
    let other = match workload.kind {
        Kind::StreamGroup => {
            let pending = one("XPENDING @log workers - + 100000");
            return vec![one("XRANGE @log - +"), one("XINFO GROUPS @log"), pending];
        }
        Kind::Append | Kind::PopQueue | Kind::MoveQueue | Kind::Search => one("LRANGE @done 0 -1"),
        Kind::Transaction | Kind::Script | Kind::Function => one("GET @sum"),
        Kind::LargeHash => script(FIELD_IDS, &format!("1 @hash {LARGE_FIELDS}")),
        Kind::Expiring => script(WRONG_TTLS, "1 @log @"),
        Kind::Types => script(WRONG_TYPES, TYPES_KEYS),
    };
    vec![one("LRANGE @log 0 -1"), other]
}

/// Sends an idempotent request to a cluster that is Ready.
pub(crate) fn call(client: &mut Client<'_>, commands: &[Command]) -> Verdict<Value> {
    eventually(|| {
        client.call(commands).map_err(|failure| {
            let why = if let Failure::Refused(error) = failure { error } else { "no reply".into() };
            Check::Status.violation(format!(
                "Ready, but {:?} gets: {why}",
                &commands[0][..commands[0].len().min(2)]
            ))
        })
    })
}

pub(crate) fn read(cluster: &Cluster<'_>, workload: &Workload) -> Verdict<Content> {
    parse(workload.kind, &call(&mut workload.client(cluster), &query(workload))?)
}

pub(crate) fn parse(kind: Kind, reply: &Value) -> Verdict<Content> {
    let parts: Vec<_> = reply.as_array().unwrap().iter().map(leaves).collect();
    if kind == Kind::StreamGroup {
        return Ok(parse_stream(&parts[0], &parts[1], &parts[2]));
    }
    let numbers = |part: &[String]| {
        let parsed = part.iter().map(|it| it.parse()).collect::<Result<Vec<usize>, _>>();
        parsed.map_err(|_| Check::Writes.violation(format!("{kind:?} holds {part:?}")))
    };
    let (log, other) = (numbers(&parts[0])?, numbers(&parts[1])?);
    let expected = match kind {
        Kind::PopQueue | Kind::MoveQueue => {
            let (waiting, finished) = (log.clone(), Vec::new());
            return Ok(Content { log: [other, log].concat(), waiting, finished });
        }
        Kind::Transaction | Kind::Script | Kind::Function if !log.is_empty() => {
            vec![log.iter().sum()]
        }
        Kind::LargeHash => {
            let last = |field| log.iter().copied().rfind(|id| id % LARGE_FIELDS == field);
            (0..LARGE_FIELDS).filter_map(last).collect()
        }
        _ => Vec::new(),
    };
    Check::Writes.require(other == expected, || {
        format!("{kind:?} has a part of a write: {other:?} instead of {expected:?}")
    })?;
    Ok(Content { log, waiting: Vec::new(), finished: Vec::new() })
}

fn parse_stream(entries: &[String], group: &[String], pending: &[String]) -> Content {
    let last = group.iter().skip_while(|it| *it != "last-delivered-id").nth(1);
    let delivered = entries.chunks(3).position(|it| Some(&it[0]) == last).map_or(0, |it| it + 1);
    let id = |entry: &[String]| entry[2].parse().unwrap();
    let pending: BTreeSet<_> = pending.iter().collect();
    let finished = entries.chunks(3).take(delivered).filter(|it| !pending.contains(&it[0]));
    Content {
        log: entries.chunks(3).map(id).collect(),
        waiting: entries.chunks(3).skip(delivered).map(id).collect(),
        finished: finished.map(id).collect(),
    }
}

pub(crate) fn constant_keys(group: usize) -> impl Iterator<Item = String> {
    (0..CONSTANT_KEYS).map(move |key| format!("{{constant{group}}}{key}"))
}

pub(crate) fn write_constants(client: &mut Client<'_>) -> Verdict {
    for group in 0..CONSTANT_GROUPS {
        let pairs = constant_keys(group).flat_map(|key| [key.clone(), key]);
        call(client, &[[command("MSET"), pairs.collect()].concat()])?;
    }
    Ok(())
}

/// In both databases. The cluster must be in standalone mode, where each node leads to the primary.
pub(crate) fn delete_all_but_constants(cluster: &Cluster<'_>) -> Verdict {
    let pod = cluster.refresh().into_iter().find(Pod::has_data).unwrap();
    let delete = |database| {
        // An application's user may not run KEYS.
        let mut node = Connection::to_clients_port(cluster.platform, &pod.ip, false)?;
        node.select(database)?;
        let mut keys = leaves(&node.call(&[command("KEYS *")]).ok()?);
        keys.retain(|key| !key.starts_with("{constant"));
        let mut requests = keys.chunks(100).map(|some| [&command("DEL"), some].concat());
        requests.all(|it| matches!(node.call(&[it]), Ok(Value::Integer(_)))).then_some(())
    };
    let refused = || Check::Status.violation("Ready, but the keys cannot be deleted");
    eventually(|| (0..2).try_for_each(delete).ok_or_else(refused))
}

pub(crate) fn missing_constants(cluster: &Cluster<'_>) -> Verdict<usize> {
    let (mut client, mut missing) = (Client::new(cluster, 0), 0);
    for group in 0..CONSTANT_GROUPS {
        let keys: Vec<_> = constant_keys(group).collect();
        let values = leaves(&call(&mut client, &[[command("MGET"), keys.clone()].concat()])?);
        missing += keys.iter().filter(|key| !values.contains(key)).count();
    }
    Ok(missing)
}
