//! The indexes over the documents of every [`Kind::Search`] workload.
//!
//! The write at position P of a workload's log replaces its document P modulo [`DOCUMENTS`]. So
//! whatever is lost, a result must have the last writes of some log, each once.
//! The write also appends to a JSON document, whose index has a graph that is worth saving.

use holdfast_testkit::text;
use holdfast_wire::resp::Value;

use super::{Check, Verdict, content, eventually, status};
use crate::churn;
use crate::client::{Client, Command, command};
use crate::cluster::{Cluster, Pod};
use crate::workload::{Kind, Workload, leaves};

pub(crate) const DOCUMENTS: usize = 32;

/// With the key `@log`, and the arguments ID, `@` and [`DOCUMENTS`].
pub(crate) const WRITE: &str = "\
    local id, position = ARGV[1], redis.call('RPUSH', KEYS[1], ARGV[1]) \
    local key = 'doc:' .. ARGV[2] .. position % ARGV[3] \
    local all, digits = 'doc:' .. ARGV[2] .. 'all', string.format('%04d', position % 10000) \
    if position == 1 then redis.call('JSON.SET', all, '$', '{\"a\":[]}') end \
    for first = 48, 51 do \
      local item = {tag = ARGV[2]:sub(2, -2) .. '_' .. position, v = {first, digits:byte(1, 4)}} \
      redis.call('JSON.ARRAPPEND', all, '$.a', cjson.encode(item)) \
    end \
    if position % 3 == 0 then redis.pcall('FT.DEL', 'soak', key) end \
    return redis.call('HSET', key, 'owner', ARGV[2]:sub(2, -2), 'position', position, 'id', id, \
      'vector', struct.pack('<ff', position, 0))";

const CREATE: &str = "FT._CREATEIFNX soak PREFIX 1 doc: SCHEMA owner TAG position NUMERIC \
    vector VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

const CREATE_APPENDED: &str = "FT._CREATEIFNX appended ON JSON PREFIX 1 doc: SCHEMA \
    $.a[*].tag AS tag TAG $.a[*].v AS v VECTOR HNSW 8 TYPE UINT8 DIM 5 DISTANCE_METRIC L2 \
    EF_CONSTRUCTION 20";

/// Creates the indexes, and returns whether one was missing.
pub(crate) fn create(cluster: &Cluster<'_>) -> Verdict<bool> {
    let client = &mut Client::new(cluster, 0);
    let is_missing = !exists(client)?;
    content::call(client, &[command(CREATE_APPENDED)])?;
    content::call(client, &[command(CREATE)]).map(|_| is_missing)
}

pub(crate) fn exists(client: &mut Client<'_>) -> Verdict<bool> {
    let names = leaves(&content::call(client, &[command("FT._LIST")])?);
    Ok(names.iter().filter(|name| *name != churn::INDEX).eq(["appended", "soak"]))
}

/// Asks for all of a workload's documents. It fails before the client's timeout.
pub(crate) fn query(workload: &Workload, uses_vectors: bool) -> Command {
    let mut query = format!("@owner:{}", workload.tag);
    if uses_vectors {
        query = format!("({query})=>[KNN 100 @vector $v]");
    }
    let options = "RETURN 2 position id SORTBY position LIMIT 0 100 PARAMS 2 v 00000000";
    [command("FT.SEARCH soak"), vec![query], command(options), command("TIMEOUT 2000 DIALECT 2")]
        .concat()
}

/// The IDs of a result in the order of the log, or what is wrong with it.
pub(crate) fn parse(reply: &Value) -> Result<Vec<usize>, String> {
    let parts = leaves(reply);
    let rows = parts.get(1..).unwrap_or_default().chunks(5);
    let numbers = |row: &[String]| Some((row.get(2)?.parse().ok()?, row.get(4)?.parse().ok()?));
    let rows: Vec<(usize, usize)> = rows.map(numbers).collect::<Option<_>>().unwrap_or_default();
    let last = rows.last().map_or(0, |(position, _)| *position);
    let is_whole = rows.iter().map(|row| row.0).eq(last.saturating_sub(DOCUMENTS) + 1..=last);
    if is_whole && parts.first() == Some(&rows.len().to_string()) {
        Ok(rows.into_iter().map(|(_, id)| id).collect())
    } else {
        Err(format!("a search has missing, repeated or stale documents: {}", text(reply)))
    }
}

/// The IDs that the documents have after these writes.
fn expected(log: &[usize]) -> &[usize] {
    &log[log.len().saturating_sub(DOCUMENTS)..]
}

/// Without writers, every node finds exactly the last writes of the log. It may fail at first, but
/// it may not be wrong.
pub(crate) fn check(cluster: &Cluster<'_>, workload: &Workload) -> Verdict {
    if workload.kind != Kind::Search {
        return Ok(());
    }
    let log = content::read(cluster, workload)?.log;
    let pods = cluster.refresh().into_iter().filter(Pod::has_data);
    let (expected, tag) = (expected(&log), &workload.tag);
    for pod in pods {
        let ask = |command: Command| {
            eventually(|| {
                match status::connect(cluster, &pod)?.call(std::slice::from_ref(&command)) {
                    Ok(reply @ Value::Array(_)) => Ok(reply),
                    other => {
                        let (name, reply) = (&pod.name, other.map(|it| text(&it)));
                        Err(Check::Status
                            .violation(format!("Ready, but {name} searches: {reply:?}")))
                    }
                }
            })
        };
        for uses_vectors in [false, true] {
            let found = parse(&ask(query(workload, uses_vectors))?);
            Check::Writes.require(found.as_deref() == Ok(expected), || {
                format!("{tag}: {} finds {found:?} instead of {expected:?}", pod.name)
            })?;
        }
        if !log.is_empty() {
            check_score(tag, ask)?;
            check_appended(tag, log.len(), ask)?;
        }
        for steps in ["GROUPBY 0 REDUCE TOLIST 1 @id AS id", "WITHCURSOR COUNT 5"] {
            let request = format!("FT.AGGREGATE soak @owner:{tag} LOAD 1 @id {steps}");
            let (found, mut expected) = (aggregated_ids(&request, ask)?, expected.to_vec());
            expected.sort_unstable();
            Check::Writes.require(found == expected, || {
                format!("{request}: {} finds {found:?} instead of {expected:?}", pod.name)
            })?;
        }
    }
    Ok(())
}

/// Without text, a tag scores by its rarity among the documents of all shards.
fn check_score(tag: &str, ask: impl Fn(Command) -> Verdict<Value>) -> Verdict {
    let request = |query: &str| command(format!("FT.SEARCH soak {query} NOCONTENT WITHSCORES"));
    let (all, own) =
        (leaves(&ask(request("*"))?), leaves(&ask(request(&format!("@owner:{tag}")))?));
    let [all, some, score] = [&all[0], &own[0], &own[2]].map(|it| it.parse::<f64>().unwrap());
    let rarity = ((all - some + 0.5) / (some + 0.5)).ln_1p();
    Check::Writes.require((score - rarity).abs() < 1e-9, || {
        format!("{tag} has {some} of {all} documents, but scores {score}")
    })
}

fn check_appended(tag: &str, len: usize, ask: impl Fn(Command) -> Verdict<Value>) -> Verdict {
    for position in [1, len.div_ceil(2), len] {
        let tagged =
            format!("FT.SEARCH appended @tag:{}_{position}}} LIMIT 0 0", tag.trim_end_matches('}'));
        let mut nearest = command(format!(
            "FT.SEARCH appended RETURN 1 d PARAMS 2 q 0{:04} DIALECT 2",
            position % 10_000
        ));
        nearest.insert(2, "*=>[KNN 1 @v $q EF_RUNTIME 200 AS d]".into());
        let found = [leaves(&ask(command(tagged))?).pop(), leaves(&ask(nearest)?).get(3).cloned()];
        Check::Writes.require(found == ["1", "0"].map(|it| Some(it.into())), || {
            format!("{tag}: the matches and the distance of append {position} are {found:?}")
        })?;
    }
    Ok(())
}

/// The sorted IDs in an aggregation's reply, or in all pages of its cursor.
fn aggregated_ids(request: &str, ask: impl Fn(Command) -> Verdict<Value>) -> Verdict<Vec<usize>> {
    let (mut ids, mut next) = (Vec::new(), Some(command(request)));
    while let Some(current) = next {
        let mut parts = leaves(&ask(current)?);
        let cursor = parts.pop_if(|_| request.contains("WITHCURSOR")).filter(|id| id != "0");
        next = cursor.map(|id| command(format!("FT.CURSOR READ soak {id}")));
        ids.extend(parts.iter().skip(1).filter_map(|part| part.parse::<usize>().ok()));
    }
    ids.sort_unstable();
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(positions: impl IntoIterator<Item = usize>, uncounted: i64) -> bool {
        let bulk = |text: &str| Value::Bulk(text.into());
        let row = |position: usize| {
            let fields = ["position", &position.to_string(), "id", "7"].map(bulk);
            [bulk("doc"), Value::Array(fields.into())]
        };
        let rows: Vec<_> = positions.into_iter().flat_map(row).collect();
        let total = Value::Integer(rows.len() as i64 / 2 - uncounted);
        parse(&Value::Array([vec![total], rows].concat())).is_ok()
    }

    #[test]
    fn a_missing_a_repeated_and_a_stale_document_are_violations() {
        assert!(accepts(1..=5, 0) && accepts(9..=40, 0) && accepts([], 0));
        assert!(!accepts(2..=5, 0) && !accepts(10..=40, 0) && !accepts(9..=40, 1));
        assert!(!accepts((9..=40).chain([40]), 0) && !accepts([8].into_iter().chain(10..=40), 0));
    }
}
