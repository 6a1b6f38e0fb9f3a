//! Requests made of bytes: known commands from the node's own table, with arguments that are near
//! enough to what they want to get past the first check, and far enough to be a test.
//!
//! Not known here: what a command does with them.

use arbitrary::{Result, Unstructured};
use holdfast_node::commands::table;
use holdfast_node::engine::dispatch::spec::{Begin, Command, Find};

/// Requests in one input.
pub const REQUESTS_MAX: usize = 40;

const KEYS: &[&str] = &["a", "b", "c", "d", "{a}e", "list", "hash", "zset", "stream", "f"];

const NUMBERS: &[&str] = &[
    "0",
    "1",
    "-1",
    "2",
    "3",
    "-2",
    "5",
    "10",
    "17",
    "100",
    "127",
    "128",
    "255",
    "256",
    "1000",
    "16383",
    "16384",
    "65536",
    "2147483647",
    "2147483648",
    "-2147483648",
    "-2147483649",
    "4294967295",
    "4294967296",
    "9223372036854775807",
    "9223372036854775808",
    "-9223372036854775808",
    "-9223372036854775809",
    "18446744073709551615",
    "1.5",
    "-0.0",
    "nan",
    "inf",
    "-inf",
    "+inf",
    "1e308",
    "1e-320",
    "3.0e3",
    "00",
    "+1",
    "0x10",
    " 1",
    "1 ",
];

const TOKENS: &[&str] = &[
    "NX",
    "XX",
    "GT",
    "LT",
    "CH",
    "INCR",
    "EX",
    "PX",
    "EXAT",
    "PXAT",
    "KEEPTTL",
    "PERSIST",
    "GET",
    "COUNT",
    "START",
    "METRICS",
    "CPU",
    "NET",
    "SAMPLE",
    "DURATION",
    "MATCH",
    "TYPE",
    "WITHSCORES",
    "WITHSCORE",
    "WITHVALUES",
    "BYSCORE",
    "BYLEX",
    "REV",
    "LIMIT",
    "LEFT",
    "RIGHT",
    "BEFORE",
    "AFTER",
    "MIN",
    "MAX",
    "SUM",
    "AGGREGATE",
    "WEIGHTS",
    "STORE",
    "STOREDIST",
    "ASC",
    "DESC",
    "ALPHA",
    "BY",
    "*",
    "#",
    "-",
    "+",
    "(1",
    "[a",
    "(a",
    "$",
    ">",
    "0-0",
    "1-1",
    "1-*",
    "5-5",
    "~",
    "=",
    "MAXLEN",
    "MINID",
    "NOMKSTREAM",
    "STREAMS",
    "BLOCK",
    "NOACK",
    "GROUP",
    "IDLE",
    "TIME",
    "RETRYCOUNT",
    "FORCE",
    "JUSTID",
    "LASTID",
    "ENTRIESREAD",
    "ENTRIESADDED",
    "MAXDELETEDID",
    "MKSTREAM",
    "FULL",
    "REPLACE",
    "ABSTTL",
    "FREQ",
    "IDLETIME",
    "DB",
    "COPY",
    "BIT",
    "BYTE",
    "AND",
    "OR",
    "XOR",
    "NOT",
    "u8",
    "i16",
    "u63",
    "i64",
    "u1",
    "OVERFLOW",
    "WRAP",
    "SAT",
    "FAIL",
    "SET",
    "INCRBY",
    "FROMMEMBER",
    "FROMLONLAT",
    "BYRADIUS",
    "BYBOX",
    "m",
    "km",
    "WITHCOORD",
    "WITHDIST",
    "WITHHASH",
    "ANY",
    "RANK",
    "LEN",
    "IDX",
    "MINMATCHLEN",
    "WITHMATCHLEN",
    "SYNC",
    "ASYNC",
    "FIELDS",
    "NUMFIELDS",
    "FNX",
    "FXX",
    "IFEQ",
    "IFNE",
    "IFDEQ",
    "IFDNE",
    "IDS",
    "KEEPREF",
    "DELREF",
    "ACKED",
    "CLAIM",
    "IDMP",
    "IDMPAUTO",
    "IDMP-MAXSIZE",
    "IDMP-DURATION",
    "SILENT",
    "FATAL",
    "BYINT",
    "BYFLOAT",
    "LBOUND",
    "UBOUND",
    "SATURATE",
    "ENX",
    "DIFF",
    "DIFF1",
    "ANDOR",
    "ONE",
    "db=1",
    "ON",
    "OFF",
    "SKIP",
    "OPTIN",
    "OPTOUT",
    "BCAST",
    "PREFIX",
    "NOLOOP",
    "REDIRECT",
    "ID",
    "USER",
    "NORMAL",
    "ADDR",
    "LADDR",
    "SKIPME",
    "YES",
    "NO",
    "AUTH",
    "SETNAME",
    "default",
    "3",
    "string",
    "zset",
    "@read",
    "+get",
    "~*",
    "&*",
    "on",
    "resetkeys",
    "return 1",
    "x",
    "xx",
];

const SCRIPTS: &[&str] = &[
    "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))",
    "return redis.pcall(unpack(ARGV))",
    "redis.setresp(3) return redis.call('hgetall', KEYS[1])",
    "return {KEYS, ARGV, cjson.encode(ARGV)}",
    "return cmsgpack.unpack(ARGV[1])",
];

/// Every command and subcommand.
fn all() -> Vec<&'static Command> {
    let with_subcommands = |command: &&'static Command| {
        let own = command.subcommands.is_empty().then_some(*command);
        own.into_iter().chain(command.subcommands.iter()).collect::<Vec<_>>()
    };
    table::all().iter().flat_map(with_subcommands).collect()
}

fn one_of<'a>(u: &mut Unstructured<'_>, args: &[&'a str]) -> Result<&'a str> {
    u.choose(args).copied()
}

fn key_at(command: &Command, at: usize) -> bool {
    command.keys.iter().any(|spec| match (spec.begin, spec.find) {
        (Begin::Index(first), Find::Range { last, step, .. }) => {
            let last = usize::try_from(last).map_or(usize::MAX, |last| first + last);
            at >= first && at <= last && (at - first).is_multiple_of(step.max(1))
        }
        (Begin::Index(index), Find::KeyNum { first, .. }) => {
            at >= index + first && at < index + first + 2
        }
        _ => false,
    })
}

fn number_of_keys_at(command: &Command, position: usize) -> bool {
    command.keys.iter().any(|spec| match (spec.begin, spec.find) {
        (Begin::Index(index), Find::KeyNum { at, .. }) => position == index + at,
        _ => false,
    })
}

fn any_arg(u: &mut Unstructured<'_>, last: &[u8]) -> Result<Vec<u8>> {
    Ok(match u.int_in_range(0..=19)? {
        0..=3 => one_of(u, KEYS)?.into(),
        4..=8 => one_of(u, NUMBERS)?.into(),
        9..=13 => one_of(u, TOKENS)?.into(),
        14 => u.int_in_range(-20..=20)?.to_string().into_bytes(),
        15 => vec![b'x'; u.int_in_range(0..=200)?],
        16 => vec![u.arbitrary()?; usize::from(u.arbitrary::<u16>()?)],
        17 => last.to_vec(),
        18 => one_of(u, SCRIPTS)?.into(),
        _ => {
            let len = u.int_in_range(0..=24)?;
            u.bytes(len)?.to_vec()
        }
    })
}

/// One request. `last` is the text of the last reply: a cursor, an id or a payload, perhaps.
pub fn request(u: &mut Unstructured<'_>, last: &[u8]) -> Result<Vec<Vec<u8>>> {
    thread_local! {
        static ALL: Vec<&'static Command> = all();
    }
    let command = ALL.with(|all| u.choose(all).copied())?;
    let mut args: Vec<Vec<u8>> = Vec::new();
    if !command.container.is_empty() {
        args.push(command.container.into());
    }
    args.push(command.name.into());
    let least = command.arity.unsigned_abs() as usize;
    let more = if command.arity < 0 { u.int_in_range(0..=6)? } else { 0 };
    let wrong = u.ratio(1, 50)?;
    let count = if wrong { u.int_in_range(0..=8)? } else { least + more };
    while args.len() < count {
        let at = args.len();
        let arg = if number_of_keys_at(command, at) && u.ratio(9, 10)? {
            one_of(u, &["1", "2", "1", "2", "0", "3"])?.into()
        } else if key_at(command, at) && u.ratio(14, 15)? {
            one_of(u, KEYS)?.into()
        } else if command.name.starts_with("eval") && at == args.len() && at == 1 {
            one_of(u, SCRIPTS)?.into()
        } else {
            any_arg(u, last)?
        };
        args.push(arg);
    }
    Ok(args)
}
