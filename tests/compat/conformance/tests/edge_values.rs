//! Each numeric argument of each command with each value that is likely to be mistreated.
//!
//! [`CALLS`] has an example of each. Every word in it that is a number is replaced, one at a time,
//! by each of [`VALUES`]; where a number stands within a word, `@` marks its place. Our node and
//! Redis 7.0 must give the same reply, and hold the same data after it (DEBUG DIGEST). So must our
//! node and Valkey 9 for what came later ([`LATER_CALLS`]).

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use std::path::Path;

use holdfast_conformance::peers::{Dialect, Server};
use holdfast_conformance::{Line, Speaker, read_dialogue};

const VALUES: &[&str] = &[
    "0",
    "-1",
    "1",
    "2147483648",
    "4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "nan",
    "inf",
    "-inf",
    "-0.0",
    "1.5",
    "",
    "+1",
    " 1",
    "1e3",
    "0x10",
    "00",
    "99999999999999999999999999999999999999999",
];

/// The data that every call finds.
const SETUP: &[&str] = &[
    "SET n 10",
    "SET s abcdef",
    "SET s2 abc",
    "SET s3 v EX 1000",
    "SET s8 v",
    "RPUSH l a b c a",
    "RPUSH l2 a b c",
    "RPUSH nums 3 1 2",
    "SADD st 7",
    "SADD st2 7 8",
    "ZADD zs 1 a 2 b 3 c",
    "ZADD lex 0 a 0 b 0 c",
    "ZADD z1 1 a",
    "HSET h f 1 g 2.5",
    "HSET h1 f 1",
    "GEOADD gs 13.361389 38.115556 Palermo 15.087269 37.502669 Catania",
    "XADD x 1-1 f v",
    "XADD x 1-2 f v g w",
    "XADD x 7-0 f 12",
    "XGROUP CREATE x g 0",
    "XGROUP CREATECONSUMER x g c",
    "XGROUP CREATECONSUMER x g d",
    "XCLAIM x g c 0 1-1 FORCE JUSTID LASTID 1-1 TIME 1000",
    "PFADD hll a b c",
    "SCRIPT LOAD 'return KEYS'",
];

/// What is looked at beside the digest, which has no expiry and no groups. The first one makes a
/// key go whose time was over when it was set: else the digest has it until it is found by chance.
const QUERIES: &[&str] = &[
    "CLIENT UNPAUSE",
    "EXISTS e",
    "DEBUG DIGEST",
    "XINFO STREAM x",
    "XINFO GROUPS x",
    "XPENDING x g",
];

/// The same for what came after Redis 7.0: nothing of it is about streams.
const LATER_QUERIES: &[&str] = &["EXISTS e m", "DEBUG DIGEST"];

const CALLS: &str = "
INCRBY n 5
DECRBY n 5
INCRBYFLOAT n 2
APPEND n 7
GETRANGE s 0 3
SUBSTR s 0 3
SETRANGE s2 1 x
SETEX e 100 v
PSETEX e 100000 v
SET e v EX 100
SET e v PX 100000
SET e v EXAT 99999999999
SET e v PXAT 99999999999999
GETEX s EX 100
GETEX s PX 100000
GETEX s EXAT 99999999999
GETEX s PXAT 99999999999999
LCS s s2 IDX MINMATCHLEN 1
SETBIT s2 7 1
GETBIT s 3
BITCOUNT s 0 2
BITCOUNT s 0 9 BIT
BITPOS s 1 0 2
BITPOS s 0 3 9 BIT
BITFIELD s2 GET u8 0
BITFIELD s2 GET u@ 0
BITFIELD s2 GET i@ 0
BITFIELD s2 SET u5 #@ 3
BITFIELD s2 SET i7 3 1
BITFIELD s2 OVERFLOW SAT INCRBY i64 1 1
BITFIELD s2 OVERFLOW FAIL INCRBY u33 1 1
BITFIELD_RO s GET u8 0
EXPIRE s 100
PEXPIRE s 100000
EXPIREAT s 99999999999
PEXPIREAT s 99999999999999
EXPIRE s3 2000 GT
EXPIRE s3 20 LT
PEXPIRE s 100000 NX
COPY s s9 DB 1
MOVE s8 1
SWAPDB 0 0
SELECT 0
SCAN 0 COUNT 1000
OBJECT FREQ 1
SORT l LIMIT 0 2 ALPHA
SORT nums LIMIT 1 1
SORT_RO nums LIMIT 1 1
SORT nums LIMIT 0 2 STORE sorted
RESTORE r 0 \"\\x00\\xc0\\n\\n\\x00n\\x9fWE\\x0e\\xaec\\xbb\"
RESTORE r 0 \"\\x00\\xc0\\n\\n\\x00n\\x9fWE\\x0e\\xaec\\xbb\" IDLETIME 5
RESTORE r 0 \"\\x00\\xc0\\n\\n\\x00n\\x9fWE\\x0e\\xaec\\xbb\" FREQ 5
RESTORE r 99999999999999 \"\\x00\\xc0\\n\\n\\x00n\\x9fWE\\x0e\\xaec\\xbb\" ABSTTL
LINDEX l 0
LRANGE l 0 2
LTRIM l2 0 1
LSET l 0 x
LPOP l 1
RPOP l 1
LREM l 1 a
LPOS l a RANK 1
LPOS l a COUNT 1
LPOS l a RANK 1 COUNT 2 MAXLEN 3
LMPOP 1 l LEFT
LMPOP 1 l RIGHT COUNT 2
BLPOP l 1
BRPOP l 1
BLMOVE l l2 LEFT RIGHT 1
BRPOPLPUSH l l2 1
BLMPOP 1 1 l LEFT COUNT 1
BZPOPMIN zs 1
BZPOPMAX zs 1
BZMPOP 1 1 zs MIN COUNT 1
SINTERCARD 1 st
SINTERCARD 2 st st2 LIMIT 1
SPOP st 1
SRANDMEMBER st 1
SSCAN st 0 COUNT 10
SADD st2 5
ZADD zs 1 m
ZADD zs 1 a 2 b
ZADD zs GT CH 1 b
ZADD zs LT CH 1 b
ZADD zs NX 1 b
ZADD zs INCR 1 a
ZADD zs XX GT INCR 1 a
ZINCRBY zs 1 a
ZRANGE zs 0 2
ZRANGE zs 0 2 REV WITHSCORES
ZRANGE zs 1 3 BYSCORE LIMIT 0 2
ZRANGE zs 3 1 BYSCORE REV LIMIT 0 2
ZRANGE lex [a [c BYLEX LIMIT 0 2
ZRANGE zs (@ 3 BYSCORE
ZRANGEBYSCORE zs 1 3 LIMIT 0 2
ZRANGEBYSCORE zs (@ 3
ZRANGEBYSCORE zs 0 (@
ZREVRANGEBYSCORE zs 3 1 WITHSCORES LIMIT 0 2
ZRANGEBYLEX lex - + LIMIT 0 2
ZREVRANGEBYLEX lex + - LIMIT 0 2
ZREVRANGE zs 0 1
ZRANGESTORE z9 zs 0 1
ZRANGESTORE z9 zs 0 3 BYSCORE LIMIT 0 2
ZCOUNT zs 0 3
ZCOUNT zs (@ 3
ZREMRANGEBYRANK zs 0 1
ZREMRANGEBYSCORE zs 1 2
ZREMRANGEBYSCORE zs (@ 2
ZPOPMIN zs 1
ZPOPMAX zs 1
ZMPOP 1 zs MAX
ZMPOP 1 zs MIN COUNT 2
ZUNION 1 zs WITHSCORES
ZUNION 2 zs z1 WEIGHTS 2 3 WITHSCORES
ZUNIONSTORE z9 1 zs WEIGHTS 2
ZUNIONSTORE z9 2 zs z1 AGGREGATE MAX
ZINTER 1 zs WITHSCORES
ZINTERSTORE z9 2 zs z1 WEIGHTS 2 3
ZDIFF 1 zs WITHSCORES
ZDIFFSTORE z9 2 zs z1
ZINTERCARD 1 zs LIMIT 2
ZRANDMEMBER z1 1
ZRANDMEMBER z1 1 WITHSCORES
ZSCAN zs 0 COUNT 10
GEOADD gs 13 38 m
GEORADIUS gs 15 37 200 km ASC
GEORADIUS gs 15 37 200 km COUNT 1 ASC
GEORADIUS_RO gs 15 37 200 km COUNT 1 WITHDIST
GEORADIUSBYMEMBER gs Palermo 200 km ASC COUNT 1
GEOSEARCH gs FROMLONLAT 15 37 BYBOX 400 400 km ASC
GEOSEARCH gs FROMLONLAT 15 37 BYRADIUS 200 km ASC COUNT 1
GEOSEARCHSTORE g9 gs FROMLONLAT 15 37 BYRADIUS 200 km COUNT 1 ASC
HINCRBY h f 1
HINCRBYFLOAT h g 1
HSCAN h 0 COUNT 10
HRANDFIELD h1 1
HRANDFIELD h1 1 WITHVALUES
XADD x @ f v
XADD x @-5 f v
XADD x 9-@ f v
XADD x MAXLEN 2 99-0 f v
XADD x MAXLEN ~ 2 99-0 f v
XADD x MINID 2 99-0 f v
XADD x MAXLEN ~ 1 LIMIT 1 99-0 f v
XADD x NOMKSTREAM MINID ~ 2 LIMIT 1 99-0 f v
XDEL x 7
XDEL x 1-@
XRANGE x 1 +
XRANGE x - 7
XRANGE x (@ +
XRANGE x 1-@ 7
XREVRANGE x 7 -
XRANGE x - + COUNT 2
XREAD COUNT 1 STREAMS x 0
XREAD BLOCK 1 COUNT 1 STREAMS x 0
XREADGROUP GROUP g d COUNT 1 STREAMS x 0
XREADGROUP GROUP g d COUNT 1 NOACK STREAMS x >
XSETID x 9
XSETID x 9-@
XSETID x 9-9 ENTRIESADDED 5 MAXDELETEDID 2
XGROUP CREATE x g2 1 ENTRIESREAD 1
XGROUP SETID x g 1 ENTRIESREAD 1
XGROUP CREATE nope g2 1 MKSTREAM
XACK x g 1
XACK x g 1-@
XPENDING x g - + 5
XPENDING x g 1 7 5
XPENDING x g IDLE 1 - + 5
XCLAIM x g d 0 1 JUSTID
XCLAIM x g d 0 1-@ JUSTID
XCLAIM x g d 0 1-1 RETRYCOUNT 5 JUSTID
XCLAIM x g d 0 1-1 IDLE 5 JUSTID
XCLAIM x g d 0 1-1 TIME 5 JUSTID
XCLAIM x g d 0 1-1 LASTID 3 JUSTID
XAUTOCLAIM x g d 0 0 JUSTID
XAUTOCLAIM x g d 0 0 COUNT 1 JUSTID
XTRIM x MAXLEN 1
XTRIM x MINID 2
XTRIM x MAXLEN ~ 1 LIMIT 1
XINFO STREAM x FULL COUNT 1
EVAL 'return KEYS' 1 k
EVAL_RO 'return ARGV' 0 k
EVAL 'return 7' 2 k l
EVALSHA d3ed5fff0309732dcbcea78573fd99627f2feee9 1 k
EVALSHA_RO d3ed5fff0309732dcbcea78573fd99627f2feee9 1 k
EVALSHA nope 1 k
FCALL nope 1 k
FCALL_RO nope 1 k
SLOWLOG GET 1
MEMORY USAGE s SAMPLES 1
CLIENT LIST ID 999999
CLIENT KILL ID 999999
CLIENT UNBLOCK 999999
CLIENT NO-EVICT 1
CLIENT PAUSE 1 WRITE
WAIT 0 1
ACL LOG 1
ACL GENPASS 5
LATENCY HISTORY 1
LATENCY RESET 1
CLIENT REPLY 1
OBJECT ENCODING 1
PFCOUNT hll 1
PFADD hll 1
RANDOMKEY 1
FLUSHALL 1
HELLO 3
COMMAND GETKEYS EVAL x 1 k
CONFIG SET slowlog-max-len 128
CONFIG SET hash-max-listpack-entries 512
CONFIG SET zset-max-listpack-value 64
CONFIG SET list-max-listpack-size -2
CONFIG SET hz 10
CONFIG SET latency-monitor-threshold 0
CONFIG SET client-query-buffer-limit 1gb
CONFIG SET repl-backlog-size 1048576
CONFIG SET lfu-log-factor 10
CONFIG SET proto-max-bulk-len 536870912
";

const LATER_CALLS: &str = "
SET n 5 IFEQ 10
DELIFEQ n 10
MSETEX 1 m v EX 100
MSETEX 1 m v PXAT 99999999999999
HEXPIRE h 100 FIELDS 1 f
HPEXPIRE h 100000 FIELDS 1 f
HPEXPIRE h 100000 NX FIELDS 1 f
HEXPIREAT h 99999999999 FIELDS 1 f
HPEXPIREAT h 99999999999999 FIELDS 1 f
HTTL h FIELDS 1 f
HPTTL h FIELDS 1 f
HEXPIRETIME h FIELDS 1 f
HPERSIST h FIELDS 1 f
HGETEX h EX 100 FIELDS 1 f
HGETEX h PXAT 99999999999999 FIELDS 1 f
HSETEX h EX 100 FIELDS 1 f v
HSETEX h PXAT 99999999999999 FIELDS 1 f v
HGETDEL h FIELDS 1 f
GEOSEARCH gs BYPOLYGON 3 10 30 20 30 15 45
GEOSEARCH gs BYPOLYGON 3 10 30 20 30 15 45 WITHDIST COUNT 1
GEOSEARCHSTORE g9 gs BYPOLYGON 3 10 30 20 30 15 45
COMMANDLOG GET 1 SLOW
CLIENT LIST MAXAGE 999999
CLIENT KILL MAXAGE 999999
WAITAOF 0 0 1
";

/// Calls whose answers tell times, memory or chance: only their kind is compared.
const KIND_ONLY: &[&str] = &[
    "SCAN",
    "XINFO STREAM x FULL",
    "XPENDING x g",
    "SLOWLOG",
    "MEMORY",
    "CLIENT LIST",
    "ACL GENPASS",
    "COMMANDLOG",
    "HTTL",
    "HPTTL",
];

const A_MILLISECOND: &str = "it ends at one server before the other is asked";

/// A call with a value that is not tried, with the reason.
const NOT_TRIED: &[(&str, &str)] = &[
    ("PEXPIRE s 1", A_MILLISECOND),
    ("PEXPIRE s 1 NX", A_MILLISECOND),
    ("PSETEX e 1 v", A_MILLISECOND),
    ("SET e v PX 1", A_MILLISECOND),
    ("GETEX s PX 1", A_MILLISECOND),
    ("HPEXPIRE h 1 FIELDS 1 f", A_MILLISECOND),
    ("HPEXPIRE h 1 NX FIELDS 1 f", A_MILLISECOND),
    ("SETBIT s2 2147483648 1", "it allocates 256 megabytes, on both"),
    ("BITFIELD s2 SET i7 2147483648 1", "it allocates 256 megabytes, on both"),
    ("BITFIELD s2 OVERFLOW SAT INCRBY i64 2147483648 1", "it allocates 256 megabytes, on both"),
    ("BITFIELD s2 OVERFLOW FAIL INCRBY u33 2147483648 1", "it allocates 256 megabytes, on both"),
];

/// The same with a payload behind it.
const SHORT_TTL: &str = "RESTORE r 1 ";

/// Where we differ from Redis 7.0 and mean to: how the call begins, how our answer does, and why.
const WE_DIFFER: &[(&str, &str, &str)] = &[
    ("B", "-ERR timeout is out of range", "as Valkey; in 7.0 the sum overflows to a negative one"),
    ("XREAD BLOCK 9223372036854775807", "-ERR timeout is out of range", "as Valkey"),
    ("XGROUP CREATE x g2 1 ENTRIESREAD", "+OK", "as Valkey; Redis 8.8 caps the number"),
    ("XGROUP SETID x g 1 ENTRIESREAD", "+OK", "as Valkey; Redis 8.8 caps the number"),
    ("CLIENT KILL ID", "-ERR syntax error", "as Valkey"),
    ("CLIENT LIST ID", "-ERR", "as Valkey"),
    ("LPOS l a RANK -9223372036854775808", "-ERR value is out of range", "as Valkey"),
    ("COMMAND GETKEYS EVAL x ", "-ERR Invalid arguments", "7.0 reads what is no number as one"),
    ("CLIENT PAUSE 9223372036854775807", "-ERR timeout", "in 7.0 the sum overflows into the past"),
    ("RESTORE r 9223372036854775807", "+OK", "in 7.0 the sum overflows into the past"),
    ("CONFIG SET list-max-listpack-size ", "-ERR CONFIG SET failed", "below -5 means nothing"),
    ("CONFIG SET ", "-ERR CONFIG SET failed (possibly related to argument 'zset-max", MEMORY),
    ("CONFIG SET ", "-ERR CONFIG SET failed (possibly related to argument 'proto-max", MEMORY),
    ("CONFIG SET ", "-ERR CONFIG SET failed (possibly related to argument 'repl-backlog", MEMORY),
];

const MEMORY: &str =
    "no digits, or more than fit, are no memory value; 7.0 reads a number from them";

/// Every call with one of its numbers replaced.
fn variants(calls: &str) -> Vec<String> {
    let quoted = |arg: String| {
        if arg.is_empty() || arg.contains(' ') { format!("\"{arg}\"") } else { arg }
    };
    let mut all = Vec::new();
    for call in calls.lines().filter(|line| !line.is_empty()) {
        let args: Vec<&str> = call.split(' ').collect();
        let marked = call.contains('@');
        let location =
            |arg: &&str| if marked { arg.contains('@') } else { arg.parse::<f64>().is_ok() };
        for at in (0..args.len()).filter(|at| location(&args[*at])) {
            for value in VALUES {
                let arg = if marked { args[at].replace('@', value) } else { (*value).to_owned() };
                let mut args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
                args[at] = quoted(arg);
                all.push(args.join(" "));
            }
        }
    }
    all.sort();
    all.dedup();
    all.retain(|call| {
        !NOT_TRIED.iter().any(|(not, _)| call == not) && !call.starts_with(SHORT_TTL)
    });
    all
}

fn line(text: &str) -> Line {
    let mark = if KIND_ONLY.iter().any(|kind| text.starts_with(kind)) { "? " } else { "" };
    read_dialogue(&format!("{mark}{text}")).expect("it can be read").remove(0)
}

/// Brings a server into the state in which every call finds it.
fn set_up(speaker: &mut Speaker, protocol: &str, query: &[&str]) -> String {
    let hello = format!("HELLO {protocol}");
    let calls = ["SELECT 0", "FLUSHALL"].iter().chain(SETUP).copied().chain([&*hello]);
    let lines: Vec<Line> = calls.map(line).collect();
    speaker.say_all(&lines).expect("it is answered");
    state(speaker, query)
}

fn state(speaker: &mut Speaker, query: &[&str]) -> String {
    let lines: Vec<Line> = query.iter().map(|query| line(query)).collect();
    let said = speaker.say_all(&lines).expect("it is answered");
    said.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// What a CONFIG SET has left; the setting goes back to what the table says.
fn settings(call: &str, speaker: &mut Speaker) -> Option<String> {
    let name = call.strip_prefix("CONFIG SET ")?.split(' ').next()?;
    let left = speaker.say(&["CONFIG", "GET", name]).expect("it is answered");
    let usual = CALLS.lines().find(|line| line.starts_with(&format!("CONFIG SET {name} ")))?;
    speaker.say(&line(usual).args).expect("it is answered");
    Some(left.to_string())
}

/// What our node answers otherwise than a peer, where we do not mean to.
fn differences(dialect: Dialect, calls: &[String], query: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let peer = dialect.start(&[]);
    let ours = Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    let ours = Server::start(ours, dialect.our_arguments());
    for protocol in ["2", "3"] {
        let (mut ours, mut peer) = (ours.speaker().unwrap(), peer.speaker().unwrap());
        let clean = set_up(&mut peer, protocol, query);
        assert_eq!(set_up(&mut ours, protocol, query), clean, "they begin with the same data");
        for call in calls {
            let line = line(call);
            let said = ours.say(&line.args);
            let Ok(expected) = peer.say(&line.args) else { panic!("{call}: the peer is gone") };
            let Ok(said) = said else { panic!("{call}: our node is gone") };
            let settings = settings(call, &mut ours) == settings(call, &mut peer);
            let (after, expected_after) = (state(&mut ours, query), state(&mut peer, query));
            let replies = said.agrees(&expected, line.compare) && settings;
            let agrees = replies && after == expected_after;
            let excused = WE_DIFFER.iter().any(|(with, answer, _)| {
                call.starts_with(with) && said.head.starts_with(answer.as_bytes())
            });
            if !agrees && !excused {
                found.push(format!("RESP{protocol} {call}\n  ours {said}\n  peer {expected}"));
                if after != expected_after {
                    found.push(format!("  ours then {after:?}\n  peer then {expected_after:?}"));
                }
            }
            if after != clean || expected_after != clean {
                set_up(&mut ours, protocol, query);
                set_up(&mut peer, protocol, query);
            }
        }
    }
    println!("{} calls in two protocols, {} left out", calls.len(), NOT_TRIED.len());
    found
}

#[test]
#[ignore = "needs Redis 7.0 and 8.8"]
fn edge_values_of_numbers_are_answered_as_redis_does() {
    // Later releases corrected the lag of a consumer group.
    let (groups, others): (Vec<_>, Vec<_>) =
        variants(CALLS).into_iter().partition(|call| call.starts_with("XGROUP"));
    // They also print a large score with fewer digits.
    let shows_large_score = |call: &String| {
        let is_large =
            |arg: &str| arg.parse::<f64>().is_ok_and(|it| (1e17..1e99).contains(&it.abs()));
        (call.starts_with("ZUNION ") || call.starts_with('Z') && call.contains("INCR"))
            && call.split(' ').any(is_large)
    };
    let (scores, others): (Vec<_>, Vec<_>) = others.into_iter().partition(shows_large_score);
    let mut found = differences(Dialect::Redis7, &others, QUERIES);
    found.extend(differences(Dialect::Redis8, &scores, &["ZRANGE zs 0 -1 WITHSCORES"]));
    found.extend(differences(Dialect::Redis8, &groups, &["XINFO GROUPS x", "XPENDING x g"]));
    assert!(found.is_empty(), "{} differ\n{}", found.len(), found.join("\n"));
}

#[test]
#[ignore = "needs Valkey 9"]
fn edge_values_of_later_commands_are_answered_as_valkey_does() {
    let found = differences(Dialect::Valkey9, &variants(LATER_CALLS), LATER_QUERIES);
    assert!(found.is_empty(), "{} differ\n{}", found.len(), found.join("\n"));
}
