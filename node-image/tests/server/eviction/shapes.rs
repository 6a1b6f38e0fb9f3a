//! A node that is filled to `maxmemory` grows by little more than that, whatever the data is.

use holdfast_store::random::Random;
use holdfast_wire::resp::request::encode_into;

use crate::harness::{Client, Node, eventually, text};

/// The commands that write item number `n`, separated by semicolons. `#100` stands for 100 bytes.
pub(super) type Shape = fn(n: u64, random: &mut Random) -> String;

pub(super) const STRINGS_100_KB: Shape = |n, _| format!("SET s{n} #100000");
pub(super) const STREAMS_WITH_GROUP: Shape =
    |n, _| format!("XADD x{n} * a b; XGROUP CREATE x{n} g 0; XREADGROUP GROUP g c STREAMS x{n} >");
pub(super) const HASHES_WITH_FIELD_TTL: Shape =
    |n, _| format!("HSET h{n} a b; HEXPIRE h{n} 9999 FIELDS 1 a");

fn within(random: &mut Random, least: u64, most: u64) -> u64 {
    least + random.below(most - least + 1)
}

fn each(numbers: impl Iterator<Item = u64>, args: impl FnMut(u64) -> String) -> String {
    numbers.map(args).collect::<Vec<_>>().join(" ")
}

/// The numbers of the `n`th group of `count`.
fn group(n: u64, count: u64) -> std::ops::Range<u64> {
    n * count..(n + 1) * count
}

/// Seven of every eight of them.
fn most_of(n: u64, count: u64) -> impl Iterator<Item = u64> {
    group(n, count).filter(|at| at % 8 != 0)
}

const STRINGS: &[(&str, Shape)] = &[
    ("short strings", |n, _| format!("MSET {}", each(group(n, 50), |at| format!("k{at} #16")))),
    ("strings with a TTL", |n, r| format!("SET k{n} #{} EX 9999", within(r, 50, 300))),
    ("strings of any size", |n, r| format!("SET k{n} #{}", 3 << within(r, 1, 13))),
    ("long key names", |n, r| format!("SET {}{n} 1", "k".repeat(within(r, 200, 900) as usize))),
    ("strings grown by APPEND", |n, r| format!("APPEND k{} #{}", n / 20, within(r, 100, 900))),
    ("strings grown by SETRANGE", |n, r| format!("SETRANGE k{} {} x", n / 4, within(r, 0, 9000))),
    ("HyperLogLogs", |n, _| format!("PFADD k{n} a b c; PFDEBUG TODENSE k{n}")),
];

const LARGE_STRINGS: &[(&str, Shape)] =
    &[("100 kB strings", STRINGS_100_KB), ("1 MB strings", |n, _| format!("SET k{n} #1000000"))];

const HASHES_AND_SETS: &[(&str, Shape)] = &[
    ("small hashes", |n, _| format!("HSET k{n} {}", each(0..8, |at| format!("f{at} #20")))),
    ("hashes with a long value", |n, _| format!("HSET k{n} a #80 b 1")),
    ("hashes with a field TTL", HASHES_WITH_FIELD_TTL),
    ("one large hash", |n, _| format!("HSET k {}", each(group(n, 50), |at| format!("f{at} #17")))),
    ("a large hash with field TTLs", |n, _| {
        format!("HSETEX k EX 9999 FIELDS 50 {}", each(group(n, 50), |at| format!("f{at} #9")))
    }),
    ("shrunk hashes", |n, _| {
        let all = each(group(n, 16), |at| format!("f{at} #70"));
        format!("HSET k{n} {all}; HDEL k{n} {}", each(most_of(n, 16), |at| format!("f{at}")))
    }),
    ("sets of integers", |n, _| format!("SADD k{n} {}", each(0..17, |at| (at << 40).to_string()))),
    ("sets with a long member", |n, _| format!("SADD k{n} #70")),
    ("one large set", |n, _| format!("SADD k {}", each(group(n, 50), |at| format!("m{at}")))),
];

const SORTED_SETS_AND_LISTS: &[(&str, Shape)] = &[
    ("small sorted sets", |n, _| format!("ZADD k{n} 1 #40 2 #50 3 #60")),
    ("sorted sets with a long member", |n, _| format!("ZADD k{n} 1 #70")),
    ("a large sorted set, in order", |n, _| {
        format!("ZADD k {}", each(group(n, 50), |at| format!("{at} m{at}")))
    }),
    ("a large sorted set, at random", |n, r| {
        format!("ZADD k {}", each(group(n, 50), |at| format!("{} m{at}", within(r, 0, 1 << 30))))
    }),
    ("shrunk sorted sets", |n, _| {
        let all = each(0..24, |at| format!("{at} m{at}"));
        format!("ZADD k{n} 99 #70 {all}; ZREMRANGEBYRANK k{n} 1 -1")
    }),
    ("short lists", |n, r| format!("RPUSH k{n} #{} #100", within(r, 1, 200))),
    ("one long list", |_, r| {
        format!("LPUSH k {}", each(0..20, |_| format!("#{}", within(r, 1, 99))))
    }),
    ("trimmed lists", |n, _| format!("RPUSH k{n} #3000 #3000 #3000 #3000 #200; LTRIM k{n} -1 -1")),
];

const STREAMS: &[(&str, Shape)] = &[
    ("small streams", |n, _| format!("XADD k{n} * a b")),
    ("small streams with a group", STREAMS_WITH_GROUP),
    ("one long stream", |_, r| format!("XADD k * f #{}", within(r, 100, 400))),
    ("groups with pending entries", |n, _| {
        let key = format!("k{}", n / 50);
        let adds =
            if n % 50 == 0 { format!("XADD {key} * a b; ").repeat(150) } else { String::new() };
        format!("{adds}XGROUP CREATE {key} g{n} 0; XREADGROUP GROUP g{n} c STREAMS {key} >")
    }),
    ("many consumers", |n, _| {
        let group = if n == 0 { "XGROUP CREATE k g 0 MKSTREAM; " } else { "" };
        format!("{group}XADD k * a b; XREADGROUP GROUP g c{n} STREAMS k >")
    }),
];

const JSON_AND_ARRAYS: &[(&str, Shape)] = &[
    ("small documents", |n, _| format!(r#"JSON.SET k{n} $ {{"id":{n},"tags":["a","b"]}}"#)),
    ("documents grown by fields", |n, r| {
        let (key, text) = (n / 40, "x".repeat(within(r, 1, 300) as usize));
        format!(r#"JSON.SET k{key} $ {{}} NX; JSON.SET k{key} $.f{n} "{text}""#)
    }),
    ("one large document", |n, _| {
        let items = each(group(n, 20), |at| format!(r#"{{"id":{at},"name":"item-{at}"}}"#));
        format!("JSON.SET k $ [] NX; JSON.ARRAPPEND k $ {items}")
    }),
    ("short arrays", |n, _| format!("ARSET k{n} 0 #20 7 #60")),
    ("one dense array", |_, _| format!("ARINSERT k {}", each(0..50, |_| "#17".into()))),
    ("one sparse array", |_, r| {
        format!("ARMSET k {}", each(0..50, |_| format!("{} #9", within(r, 0, 1 << 40))))
    }),
];

const SKETCHES_AND_SERIES: &[(&str, Shape)] = &[
    ("Bloom filters", |n, _| format!("BF.MADD k{n} a b c")),
    ("cuckoo filters", |n, _| format!("CF.ADD k{n} a")),
    ("count-min sketches", |n, _| format!("CMS.INITBYDIM k{n} 300 4; CMS.INCRBY k{n} a 1")),
    ("Top-Ks", |n, _| format!("TOPK.RESERVE k{n} 5; TOPK.ADD k{n} #50 #60 #70")),
    ("t-digests", |n, _| {
        // The cache that a read fills is counted from the start.
        let values = each(0..50, |at| at.to_string());
        format!("TDIGEST.CREATE k{n}; TDIGEST.ADD k{n} {values}; TDIGEST.QUANTILE k{n} 0.5")
    }),
    ("small vector sets", |n, _| format!("VADD k{n} FP32 #512 a SETATTR #30")),
    ("one large vector set", |n, r| {
        format!("VADD k VALUES 2 {} 500 e{n} EF 4 M 4 SETATTR #300", within(r, 0, 1000))
    }),
    ("short time series with labels", |n, _| format!("TS.ADD k{n} 1 1 LABELS id {n} kind #30")),
    ("long time series", |n, r| {
        let create = if n % 500 == 0 { format!("TS.CREATE k{}; ", n / 500) } else { String::new() };
        let samples = each(group(n, 30), |at| format!("k{} {at} 0.{}", n / 500, r.next_u64()));
        format!("{create}TS.MADD {samples}")
    }),
];

const IN_SLOTS: &[(&str, Shape)] = &[
    ("many hash tags", |n, _| format!("MSET {{t{n}}}a #100 {{t{n}}}b #100")),
    ("hashes with TTLs in every slot", |n, _| format!("HSET k{n} a #100; EXPIRE k{n} 9999")),
];

/// Writes items of one shape, in pipelines.
pub(super) struct Writer {
    shape: Shape,
    random: Random,
    next: u64,
}

impl Writer {
    pub(super) fn new(shape: Shape) -> Self {
        Self { shape, random: Random::new(19), next: 0 }
    }

    /// Sends one pipeline. Returns false when the node is out of memory, or the slot has moved.
    pub(super) fn write_some(&mut self, client: &mut Client) -> bool {
        let (mut bytes, mut count) = (Vec::new(), 0);
        while bytes.len() < 32 << 10 && count < 200 {
            for command in (self.shape)(self.next, &mut self.random).split(';') {
                let expand = |arg: &str| match arg.strip_prefix('#') {
                    Some(length) => vec![b'x'; length.parse().unwrap()],
                    None => arg.into(),
                };
                encode_into(
                    &mut bytes,
                    &command.split_whitespace().map(expand).collect::<Vec<_>>(),
                );
                count += 1;
            }
            self.next += 1;
        }
        client.send_raw(&bytes);
        let replies: Vec<String> = (0..count).map(|_| text(&client.receive())).collect();
        let error = replies.iter().find(|reply| reply.starts_with('-'));
        let is_expected = |error: &String| error.starts_with("-OOM") || error.starts_with("-MOVED");
        assert!(error.is_none_or(is_expected), "{error:?}");
        error.is_none()
    }

    pub(super) fn fill(&mut self, client: &mut Client) {
        while self.write_some(client) {}
    }

    pub(super) fn items(&self) -> u64 {
        self.next
    }
}

/// The peak of the resident set without the program's code, of which a debug build has much.
pub(super) fn peak_bytes(node: &Node) -> u64 {
    (node.status("VmHWM") - node.status("RssFile")).max(node.status("RssAnon")) * 1024
}

/// `HOLDFAST_MAXMEMORY_MB=200 cargo test --release ... -- --nocapture shapes` is a measurement.
fn assert_growth(shapes: &[(&str, Shape)], megabytes: u64, is_cluster: bool) {
    let megabytes =
        std::env::var("HOLDFAST_MAXMEMORY_MB").map_or(megabytes, |text| text.parse().unwrap());
    let maxmemory: u64 = megabytes << 20;
    let mut outside = Vec::new();
    for (name, shape) in shapes {
        let mode = if is_cluster { "yes" } else { "no" };
        let limit = maxmemory.to_string();
        let node = Node::start(&["--maxmemory", &limit, "--cluster-enabled", mode, "--save", ""]);
        let mut client = node.client();
        eventually("it has started", || client.ask("PING") == "PONG");
        if is_cluster {
            assert_eq!(client.ask("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
            eventually("it serves", || client.ask("CLUSTER INFO").contains("cluster_state:ok"));
        }
        let before = node.status("RssAnon") * 1024;
        let mut writer = Writer::new(*shape);
        writer.fill(&mut client);
        let growth = (peak_bytes(&node) - before) as f64 / maxmemory as f64;
        println!("| {name} | {} | {growth:.2} |", writer.items());
        // The lower bound catches a count that wastes the memory by being far too high.
        if !(0.5..=1.25).contains(&growth) {
            outside.push(format!("{name}: {growth:.2}"));
        }
    }
    assert!(outside.is_empty(), "peak resident growth / maxmemory: {outside:?}");
}

#[test]
fn strings_fit_maxmemory() {
    assert_growth(STRINGS, 12, false);
}

/// A request takes a few times its own size while it runs, so the node must hold more than a few.
#[test]
fn large_strings_fit_maxmemory() {
    assert_growth(LARGE_STRINGS, 32, false);
}

#[test]
fn hashes_and_sets_fit_maxmemory() {
    assert_growth(HASHES_AND_SETS, 12, false);
}

#[test]
fn sorted_sets_and_lists_fit_maxmemory() {
    assert_growth(SORTED_SETS_AND_LISTS, 12, false);
}

#[test]
fn streams_fit_maxmemory() {
    assert_growth(STREAMS, 12, false);
}

#[test]
fn json_and_arrays_fit_maxmemory() {
    assert_growth(JSON_AND_ARRAYS, 12, false);
}

#[test]
fn sketches_and_time_series_fit_maxmemory() {
    assert_growth(SKETCHES_AND_SERIES, 12, false);
}

#[test]
fn keys_in_every_slot_fit_maxmemory() {
    assert_growth(IN_SLOTS, 12, true);
}
