//! Classifies the write requests of a replication stream. Pure.

use holdfast_node::commands::table;
use holdfast_node::engine::dispatch::keys;
use holdfast_node::engine::dispatch::spec::KeyUse;

use crate::scratch::{is_filler, is_one_of};

/// The keys that a request names.
#[derive(Default)]
pub(crate) struct Keys<'a> {
    pub(crate) all: Vec<&'a [u8]>,
    pub(super) written: Vec<&'a [u8]>,
}

impl<'a> Keys<'a> {
    /// `None` if the command is unknown or names no key. The channel of SPUBLISH is none, although
    /// the command table lists it for its slot.
    pub(crate) fn of(args: &[&'a [u8]]) -> Option<Self> {
        let (command, mut found) = (table::get().find_request(args)?, Self::default());
        let is_whole = keys::visit(command, args, |at, usage| {
            found.all.extend(args.get(at));
            if !matches!(usage, KeyUse::Read | KeyUse::ReadMeta) {
                found.written.extend(args.get(at));
            }
        });
        (is_whole && !found.all.is_empty() && !is_filler(args)).then_some(found)
    }
}

/// `usize::MAX` if it is none.
pub(crate) fn number(arg: &[u8]) -> usize {
    std::str::from_utf8(arg).ok().and_then(|text| text.parse().ok()).unwrap_or(usize::MAX)
}

/// The argument after an option, which is searched from position `from` on.
fn option<'a>(args: &[&'a [u8]], from: usize, names: &[&str]) -> Option<&'a [u8]> {
    args.get(from..)?.windows(2).find(|pair| is_one_of(pair, names)).map(|pair| pair[1])
}

/// The database that MOVE or COPY names.
pub(super) fn destination_db(args: &[&[u8]]) -> Option<usize> {
    if is_one_of(args, &["move"]) {
        args.get(2).copied().map(number)
    } else {
        is_one_of(args, &["copy"]).then(|| option(args, 3, &["db"]).map(number))?
    }
}

/// Whether it sets a TTL that counts from when it runs. Redis before 7.0 replicates such requests.
pub(super) fn has_relative_ttl(args: &[&[u8]]) -> bool {
    let is = |names: &[&str]| is_one_of(args, names);
    match args {
        [_, _, ttl, _, options @ ..] if is(&["restore", "restore-asking"]) => {
            *ttl != b"0" && !options.iter().any(|option| is_one_of(&[option], &["absttl"]))
        }
        _ if is(&["set"]) => option(args, 3, &["ex", "px"]).is_some(),
        _ if is(&["getex"]) => option(args, 2, &["ex", "px"]).is_some(),
        _ => is(&["expire", "pexpire", "setex", "psetex"]),
    }
}

/// Whether running it again may not give what the source has.
pub(super) fn is_inexact(args: &[&[u8]], is_redis_7: bool) -> bool {
    let is = |names: &[&str]| is_one_of(args, names);
    if is(&["xadd", "xtrim"]) {
        // What ACKED trims depends on how the server groups entries into nodes.
        let is_id = |arg: &[u8]| arg.contains(&b'-');
        let mut pairs = args.get(1..).unwrap_or_default().windows(2).enumerate();
        let stop = |(at, pair): &(usize, &[&[u8]])| {
            let is_threshold = *at > 0 && is_one_of(pair, &["minid", "=", "~"]);
            is_one_of(&pair[1..], &["acked"]) || is_id(pair[1]) && !is_threshold
        };
        pairs.find(stop).is_some_and(|(_, pair)| !is_id(pair[1]))
    } else if is(&["xclaim"]) {
        // Redis 6 can claim a deleted entry. XREADGROUP also sends XCLAIM, for entries that exist.
        let is_delivery = option(args, 6, &["retrycount"]) == Some(b"1")
            && option(args, 6, &["lastid"]) == args.get(5).copied();
        !is_redis_7 && !is_delivery
    } else {
        // The order of ties and the rounding of distances vary, and SORT reads unnamed keys.
        is(&["sort", "georadius", "georadiusbymember", "geosearchstore"])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(line: &str) -> Vec<&[u8]> {
        line.split(' ').map(str::as_bytes).collect()
    }

    #[test]
    fn a_key_or_a_value_is_not_taken_for_an_option() {
        for (line, is_relative) in [
            ("SET k v PX 5", true),
            ("SET ex px PXAT 5", false),
            ("RESTORE k 5 payload REPLACE", true),
            ("RESTORE k 5 payload REPLACE ABSTTL", false),
            ("RESTORE k 0 payload", false),
        ] {
            assert_eq!(has_relative_ttl(&args(line)), is_relative, "{line}");
        }
        for (line, expected) in [
            ("XADD s ACKED MAXLEN = 5 1-1 f v", true),
            ("XTRIM s MINID = 1-1 ACKED", true),
            ("XADD acked MAXLEN = 5 1-1 acked v", false),
            ("XADD minid 1-1 acked v", false),
            ("XCLAIM s g c 0 1-1 TIME 9 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1", false),
            ("XCLAIM s g c 0 1-1 TIME 9 RETRYCOUNT 2 FORCE JUSTID LASTID 1-1", true),
        ] {
            assert_eq!(is_inexact(&args(line), false), expected, "{line}");
        }
        assert_eq!(destination_db(&args("COPY db 7 REPLACE")), None);
        assert_eq!(destination_db(&args("COPY a b REPLACE DB 7")), Some(7));
    }
}
