//! Joins the replies of all shards to TS.MGET, TS.MRANGE, TS.MREVRANGE and TS.QUERYINDEX.
//!
//! One server lists series in the sequence of their keys. For `GROUPBY`, shards send the series
//! instead of the groups, and the server's own code reduces them here. A key that two shards list
//! while it moves counts once.

use std::collections::BTreeMap;

use holdfast_types::{GroupMember, reduce_groups};
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::Replies;
use crate::reply::{self, elements, integer, text};

/// `None` if the only reply is the answer.
pub(super) fn merge(replies: &Replies<'_>) -> Option<Vec<u8>> {
    let is_unreduced = |part: &Vec<u8>| protocol(part).is_some();
    let merged = match replies.parts {
        parts if parts.iter().any(is_unreduced) => by_group(replies),
        [_] => return None,
        parts => by_key(parts),
    };
    Some(merged.unwrap_or_else(|| reply::error("ERR A node's reply does not list time series.")))
}

/// The protocol that a reply with the members of groups names.
fn protocol(part: &[u8]) -> Option<Protocol> {
    let version = integer(elements(part).next()?)?;
    Some(if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 })
}

/// The parts are maps, or list keys, or list arrays that begin with a key.
fn by_key(parts: &[Vec<u8>]) -> Option<Vec<u8>> {
    let kind = *parts.first()?.first()?;
    let mut entries = BTreeMap::new();
    for part in parts {
        let mut items =
            (reply::is_aggregate(part) && part.first() == Some(&kind)).then(|| elements(part))?;
        while let Some(item) = items.next() {
            let value = if kind == b'%' { items.next()? } else { &[] };
            entries.insert(text(elements(item).next().unwrap_or(item))?, [item, value]);
        }
    }
    let head = format!("{}{}\r\n", char::from(kind), entries.len());
    let all: Vec<_> =
        [head.as_bytes()].into_iter().chain(entries.into_values().flatten()).collect();
    Some(all.concat())
}

fn by_group(replies: &Replies<'_>) -> Option<Vec<u8>> {
    let (mut out, mut members) = (ReplyBuf::default(), Vec::new());
    for part in replies.parts {
        out.set_protocol(protocol(part)?);
        for entry in elements(part).skip(1) {
            members.push(member(entry)?);
        }
    }
    reduce_groups(replies.args, members, &mut out).ok()?;
    Some(out.into_bytes())
}

fn member(entry: &[u8]) -> Option<GroupMember<'_>> {
    let mut fields = elements(entry);
    let (value, key) = (text(fields.next()?)?, text(fields.next()?)?);
    Some((value, key, elements(fields.next()?).map(sample).collect::<Option<_>>()?))
}

/// The value is a simple string or a double. Both have enough digits to restore every bit.
fn sample(row: &[u8]) -> Option<(u64, f64)> {
    let mut fields = elements(row);
    let time = integer(fields.next()?)?.try_into().ok()?;
    let digits = fields.next()?.get(1..)?.trim_ascii_end();
    Some((time, str::from_utf8(digits).ok()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use holdfast_types::harness::Memory;

    use super::super::Merge;
    use super::*;

    const REDUCERS: &str = "sum avg min max range count countnan countall std.p std.s var.p var.s";

    /// The same series on one server and on some shards.
    struct Servers {
        one: Memory,
        shards: Vec<Memory>,
    }

    fn run(memory: &mut Memory, protocol: Protocol, request: &str) -> Vec<u8> {
        let mut reply = ReplyBuf::new(protocol);
        memory.run(&request.split(' ').map(str::as_bytes).collect::<Vec<_>>(), &mut reply).unwrap();
        reply.into_bytes()
    }

    fn merged(request: &str, parts: &[Vec<u8>]) -> String {
        let args: Vec<_> = request.split(' ').map(str::as_bytes).collect();
        let (positions, is_complete, is_write) = (&[], true, false);
        let replies = Replies { parts, positions, args: &args, is_complete, is_write, salt: 0 };
        String::from_utf8(Merge::Series.apply(&replies)).unwrap()
    }

    impl Servers {
        /// The sums of these values depend on their sequence. Keys of different lengths do not sort
        /// like their encodings.
        fn new(count: usize) -> Self {
            let values = ["0.1", "1e16", "-1e16", "0.7", "nan", "-0", "1.7e308", "5e-324", "3"];
            let mut all = Self { one: Memory::new(0), shards: Vec::new() };
            all.shards.resize_with(count, || Memory::new(0));
            all.shards.iter_mut().for_each(|shard| shard.is_partial = true);
            for n in 0..14 {
                let room = ["room b", "room aa", "ROOM c", "room b room d"][n % 4];
                all.write(n, &format!("TS.CREATE s{n} LABELS kind t n {n} {room}"));
                all.write(n, &format!("TS.CREATE s{n}:sum LABELS kind sums {room}"));
                all.write(n, &format!("TS.CREATERULE s{n} s{n}:sum AGGREGATION max 25"));
                for step in (0..12).filter(|step| n != 5 && (step + n) % 5 != 0) {
                    let value = values[(n * 7 + step) % values.len()];
                    all.write(n, &format!("TS.ADD s{n} {} {value}", step * 10 + n / 12));
                }
            }
            all
        }

        fn write(&mut self, n: usize, request: &str) {
            let shard = n % self.shards.len();
            for memory in [&mut self.one, &mut self.shards[shard]] {
                assert!(!reply::is_error(&run(memory, Protocol::Resp2, request)), "{request}");
            }
        }

        fn parts(&mut self, protocol: Protocol, request: &str) -> Vec<Vec<u8>> {
            self.shards.iter_mut().map(|shard| run(shard, protocol, request)).collect()
        }

        fn assert_same(&mut self, request: &str, is_error: bool) {
            for protocol in [Protocol::Resp2, Protocol::Resp3] {
                let expected = String::from_utf8(run(&mut self.one, protocol, request)).unwrap();
                assert_eq!(expected.starts_with('-'), is_error, "{request}: {expected}");
                assert_eq!(merged(request, &self.parts(protocol, request)), expected, "{request}");
            }
        }
    }

    #[test]
    fn shards_give_the_bytes_of_one_server() {
        let groups = REDUCERS.split(' ').map(|reducer| format!(" GROUPBY room REDUCE {reducer}"));
        let groups: Vec<_> = groups.chain([String::new()]).collect();
        let labels = ["", " WITHLABELS", " SELECTED_LABELS room none __source__"];
        let options = ["", " COUNT 3", " LATEST AGGREGATION sum 30", " AGGREGATION avg 7 EMPTY"];
        let filters = ["kind=(t,sums)", "n=4", "kind=none"];
        for mut all in [3, 1].map(Servers::new) {
            for (filter, shown) in filters.iter().flat_map(|it| labels.map(|shown| (it, shown))) {
                all.assert_same(&format!("TS.QUERYINDEX {filter}"), false);
                all.assert_same(&format!("TS.MGET LATEST{shown} FILTER {filter}"), false);
                for (group, option) in groups.iter().flat_map(|it| options.map(|own| (it, own))) {
                    for name in ["TS.MRANGE", "ts.mrevrange"] {
                        let request = format!("{name} - +{option}{shown} FILTER {filter}{group}");
                        all.assert_same(&request, false);
                    }
                }
            }
            all.assert_same("TS.MRANGE - + AGGREGATION min,max 20 FILTER kind=t", false);
        }
    }

    #[test]
    fn errors_are_those_of_one_server() {
        let mut all = Servers::new(3);
        all.assert_same("TS.MRANGE - + FILTER kind=t GROUPBY room REDUCE first", true);
        all.assert_same("TS.MGET FILTER kind!=t", true);
        all.write(1, "TS.CREATE secret LABELS kind t");
        all.assert_same("TS.MRANGE - + FILTER kind=t GROUPBY room REDUCE sum", true);
    }

    #[test]
    fn a_missing_shard_is_an_error_and_a_moving_key_counts_once() {
        let mut all = Servers::new(3);
        for request in ["TS.MGET FILTER kind=t", "TS.MRANGE - + FILTER kind=t GROUPBY n REDUCE sum"]
        {
            let mut parts = all.parts(Protocol::Resp2, request);
            let whole = merged(request, &parts);
            assert_eq!(merged(request, &[run(&mut all.one, Protocol::Resp2, request)]), whole);
            parts.push(parts[0].clone());
            assert_eq!(merged(request, &parts), whole);
            parts[1] = b"-CLUSTERDOWN no owner\r\n".to_vec();
            assert_eq!(merged(request, &parts), "-CLUSTERDOWN no owner\r\n");
            parts[1] = b"+OK\r\n".to_vec();
            assert!(merged(request, &parts).starts_with("-ERR A node's reply"));
        }
    }
}
