//! What commands and loads allocate beside the data. One test, because the allocator is shared.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test ends by it")]

use std::alloc::System;

use cap::Cap;
use holdfast_types::harness::Memory;
use holdfast_types::{DecodeError, Field, Fields, Format, Input, Object};
use holdfast_wire::resp::{Protocol, ReplyBuf};

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const MB: usize = 1 << 20;

/// The most that `work` allocates at once.
fn peak<R>(work: impl FnOnce() -> R) -> (R, usize) {
    // The allocator's maximum cannot be reset, so untouched memory fills the gap to it.
    let gap = Vec::<u8>::with_capacity(ALLOCATOR.max_allocated() - ALLOCATOR.allocated());
    let (before, result) = (ALLOCATOR.allocated(), work());
    drop(std::hint::black_box(gap));
    (result, ALLOCATOR.max_allocated() - before)
}

fn join(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

fn repeat(count: usize, separator: &str, item: &str) -> String {
    vec![item; count].join(separator)
}

/// The start of the reply, and the peak without the reply, the log and the events.
fn run(memory: &mut Memory, request: &str) -> (String, usize) {
    let args: Vec<_> = request.split(' ').map(str::as_bytes).collect();
    let mut reply = ReplyBuf::from_bytes(Vec::with_capacity(32 * MB), Protocol::Resp2);
    let (_, bytes) = peak(|| memory.run(&args, &mut reply).unwrap());
    let held = ALLOCATOR.allocated();
    let effects = (memory.log.len(), memory.events.len());
    (memory.log, memory.events) = Default::default();
    let logged = held - ALLOCATOR.allocated();
    let start = reply.as_bytes().chunks(150).next().unwrap();
    assert!(!start.starts_with(b"-") || effects == (0, 0), "{request:.40} fails with an effect");
    (String::from_utf8_lossy(start).into_owned(), bytes.saturating_sub(logged))
}

/// A database after requests that are separated by `;`.
fn prepared(requests: &str) -> Memory {
    let mut memory = Memory::new(1);
    for request in requests.split(';').filter(|request| !request.is_empty()) {
        let (reply, _) = run(&mut memory, request);
        assert!(!reply.starts_with('-'), "{reply}");
    }
    memory
}

/// Requests that need several megabytes, each after those that prepare it.
fn hungry() -> Vec<(String, String)> {
    let set = |text: &str| format!("JSON.SET k $ {text}");
    let members = join(100_000, ",", |n| format!(r#""{n}":0"#));
    let arrays = set(&format!("[{}]", repeat(4000, ",", "[]")));
    let (text, small) = (format!("\"{}\"", "x".repeat(3 * MB)), repeat(150, ",", "[]"));
    let patterns = join(8, "||", |n| format!(r#"@=~"\w{{{}}}""#, 8 + n));
    let series = join(3000, ";", |n| format!("TS.ADD s{n} 1 1 LABELS a b"));
    let rule =
        |n| format!("TS.CREATE d{n} ENCODING UNCOMPRESSED;TS.CREATERULE k d{n} AGGREGATION max 1");
    let digest = format!("TDIGEST.ADD k {}", repeat(40_000, " ", "1"));
    let vector = "VADD k VALUES 1 1 a".to_owned();
    vec![
        (String::new(), set(&format!("[{}]", repeat(500_000, ",", "[]")))),
        (String::new(), set(&format!("{{{members},\"0\":1}}"))),
        (String::new(), set(&text.replace("xx", "x\\n"))),
        (String::new(), format!("JSON.MSET {}", repeat(5000, " ", &format!("k $ [{small}]")))),
        (set(&text), r#"JSON.STRAPPEND k $ "x""#.into()),
        (set("[]"), format!("JSON.ARRAPPEND k $ {}", repeat(60_000, " ", "0"))),
        (arrays.clone(), format!("JSON.SET k $[*] [{small}]")),
        (arrays.clone(), format!("JSON.ARRAPPEND k $[*] [{small}]")),
        (arrays, format!(r#"JSON.MERGE k $[*] {{"a":[{small}]}}"#)),
        (set(&format!("[{}]", repeat(40_000, ",", "0"))), "JSON.NUMINCRBY k $[*] 1".into()),
        (set(r#"["a"]"#), format!("JSON.GET k $[?({patterns})]")),
        (set("1"), format!("JSON.GET k {}", join(30_000, " ", |n| format!("$.{n}")))),
        (series, "TS.MREVRANGE - + AGGREGATION twa 1 FILTER a=b GROUPBY a REDUCE sum".into()),
        (String::new(), format!("TS.QUERYINDEX a=({})", repeat(300_000, ",", "b"))),
        (
            format!("TS.CREATE k;{}", join(100, ";", rule)),
            format!("TS.MADD {}", join(2000, " ", |n| format!("k {n} 1"))),
        ),
        (format!("TDIGEST.CREATE k COMPRESSION 100000;{digest}"), digest),
        (vector, format!("VSIM k ELE a FILTER 1{}", "+1".repeat(50_000))),
        (String::new(), format!("ARGREP k - + {}", repeat(16, " ", "RE (a{200}){50}"))),
    ]
}

/// A request either fits into what is free, or changes nothing. It passes once there is room.
fn check_refusals() {
    for (setup, request) in hungry() {
        let (mut memory, name) = (prepared(&setup), request.get(..40).unwrap_or(&request));
        let mut refusals = 0;
        for free_bytes in (0..8).map(|power| MB << power) {
            memory.free_bytes = free_bytes;
            let (reply, bytes) = run(&mut memory, &request);
            // The node keeps a quarter of its free memory back.
            assert!(bytes <= free_bytes * 4 / 3 + MB / 2, "{name}: {bytes} of {free_bytes} bytes");
            if !reply.starts_with("-OOM") {
                assert!(!reply.starts_with('-'), "{name}: {reply}");
                break;
            }
            refusals += 1;
        }
        assert!((1..7).contains(&refusals), "{name} is refused {refusals} times");
    }
}

fn check_streams() {
    let numbers = format!("JSON.SET k $ [{}]", repeat(150_000, ",", "0"));
    for (setup, request) in [
        (numbers.as_str(), "JSON.GET k INDENT - $..* $[1:]"),
        (&numbers, "JSON.RESP k $[*]"),
        (&numbers, "JSON.TYPE k $[*]"),
        ("BF.RESERVE k 0.01 9000000", "BF.SCANDUMP k 1"),
        ("CF.RESERVE k 9000000;CF.ADD k a", "CF.SCANDUMP k 1"),
        ("TOPK.RESERVE k 1", &format!("TOPK.ADD k {}", repeat(50_000, " ", "a"))),
        ("TS.ADD k 1 1;TS.ADD k 50000 1", "TS.RANGE k - + AGGREGATION sum 1 EMPTY"),
        ("ARSET k 5 a", "ARGETRANGE k 0 200000"),
    ] {
        let mut memory = prepared(setup);
        memory.free_bytes = 0;
        let (reply, bytes) = run(&mut memory, request);
        assert!(!reply.starts_with('-') && bytes < 3 * MB / 2, "{request:.40}: {bytes} {reply}");
    }
}

/// The fields of a value, produced as they are read.
struct Arriving<'a>(Box<dyn Iterator<Item = Field<'a>> + 'a>);

impl Arriving<'_> {
    fn next(&mut self) -> Fields {
        let mut fields = Fields::default();
        fields.push(match self.0.next().unwrap() {
            Field::Unsigned(number) => Field::Unsigned(number),
            Field::Double(number) => Field::Double(number),
            Field::Long(len) => Field::Long(len),
            Field::Text(bytes) => Field::Text(bytes.into_owned().into()),
            Field::Part(bytes) => Field::Part(bytes.into_owned().into()),
            other => panic!("{other:?}"),
        });
        fields
    }
}

impl Input for Arriving<'_> {
    fn unsigned(&mut self) -> Result<u64, DecodeError> {
        self.next().unsigned()
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        self.next().signed()
    }

    fn double(&mut self) -> Result<f64, DecodeError> {
        self.next().double()
    }

    fn text(&mut self) -> Result<Vec<u8>, DecodeError> {
        self.next().text()
    }

    fn part(&mut self, left: u64) -> Result<(Vec<u8>, u64), DecodeError> {
        self.next().part(left)
    }
}

fn loaded(object: &dyn Object) -> Box<dyn Object> {
    let Some(Format::Records { version, begin, .. }) = object.data_type().formats.first() else {
        panic!("{} is decoded only once all of it is in memory", object.data_type().name);
    };
    let (mut decoder, mut input) = (begin(*version).unwrap(), Arriving(object.fields()));
    std::iter::repeat_with(|| decoder.step(&mut input).unwrap()).flatten().next().unwrap()
}

/// These values are much larger in a file than in memory.
fn check_loads() {
    let vector = join(500, ",", |n| f64::from(1.0 / (n + 3) as f32).to_string());
    let samples = join(40_000, " ", |n| format!("k {n} {}.{}", n % 7, n % 9));
    for (setup, bytes_max) in [
        (format!("JSON.SET k $ [{}]", repeat(300, ",", &format!("[{vector}]"))), 2 * MB),
        (format!("TS.CREATE k CHUNK_SIZE 48;TS.MADD {samples}"), MB),
        (format!("VADD k REDUCE 500 VALUES 1000 {} a", repeat(1000, " ", "1")), MB / 4),
    ] {
        let object = prepared(&setup).keys.into_values().next().unwrap();
        let (copy, bytes) = peak(|| loaded(&*object));
        assert!(bytes < bytes_max, "{setup:.30}: {bytes} bytes");
        let (is_same, bytes) = peak(|| *copy == *object);
        assert!(is_same && bytes < MB / 2, "{setup:.30}: {bytes} bytes to compare");
    }
}

#[test]
#[ignore = "slow"]
fn work_stays_within_the_free_memory() {
    check_refusals();
    check_streams();
    check_loads();
}
