//! Replies, limits, and what is logged.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::resp::Protocol;

use super::*;

#[test]
fn elements_are_added_updated_listed_and_removed() {
    let mut pair = Pair::default();
    let script = r#"
        VADD k VALUES 3 1 2 3 a SETATTR old => 1
        VADD k VALUES 3 1 2 4 a CAS => 0
        VGETATTR k a => "old"
        VEMB k a RAW => [int8, " ?DEL", "4.582575798034668", "0.8728715181350708"]
        VADD k VALUES 3 0 0 0 z SETATTR "" => 1
        VGETATTR k z => nil
        VEMB k z => ["0", "0", "0"]
        VSIM k ELE a WITHSCORES => ["a", "0.9994409680366516", "z", "0.5"]
        VSIM k ELE a EPSILON 0.49 WITHATTRIBS => ["a", "old"]
        VADD k VALUES 3 1 2 4 a SETATTR new => 0
        VSETATTR k none x => 0
        VRANGE k (a + => ["z"]
        VRANGE k - [z 1 => ["a"]
        VRANGE k [z [a => []
        VLINKS k none => nil"#;
    check(&mut pair, &script.replace("DEL", "\x7f"));
    pair.protocol = Protocol::Resp3;
    let script = r#"
        VSIM k ELE a WITHATTRIBS WITHSCORES => {"a": [0.9994409680366516, "new"], "z": [0.5, nil]}
        VSETATTR k a "" => true
        VGETATTR k a => nil
        VREM k a => true
        VREM k a => false
        VISMEMBER k z => true
        VREM k z => true
        VDIM k => -ERR key does not exist"#;
    check(&mut pair, script);
}

#[test]
fn a_very_small_set_links_all_of_its_elements() {
    let reply = say(&mut filled(5, 1, ""), "VLINKS k e1");
    assert!(reply.ends_with(r#"["e0", "e2", "e3", "e4"]]"#), "{reply}");
}

#[test]
fn a_vector_must_fit_the_set() {
    let mut pair = Pair::default();
    let script = "
        VADD k REDUCE 4 VALUES 3 1 2 3 a => -ERR invalid vector specification
        VADD k VALUES 2 1e400 1 a => -ERR invalid vector specification
        VADD k VALUES 2 1e-400 1 a => -ERR invalid vector specification
        VADD k VALUES 99999999999 1 a => -ERR invalid vector specification
        VADD k FP32 abc a => -ERR invalid vector specification
        VADD k VALUES 1 1 => -ERR wrong number of arguments for 'VADD' command
        VADD k REDUCE 2 VALUES 3 1 2 3 a => 1
        VADD k VALUES 3 1 2 3 b => -ERR Vector dimension mismatch - got 3 but set has 2
        VADD k REDUCE 2 VALUES 3 1 2 3 b M 8 => -ERR asked M value mismatch with existing vector set
        VADD k REDUCE 2 VALUES 3 1 2 3 b EF => -ERR invalid option after element
        VSIM k VALUES 2 1 2 => [\"a\"]
        VSIM k VALUES 3 1 2 3 => [\"a\"]";
    check(&mut pair, script);
    assert!(pair.say("VSIM k VALUES 1 1").contains("got 1 but projection expects 3"));
    assert!(pair.say("VADD k REDUCE 2 VALUES 3 1 2 3 b BIN").contains("quantization mismatch"));
}

#[test]
fn numbers_that_are_not_finite_are_stored_alike_everywhere() {
    for storage in ["NOQUANT", "Q8", "BIN"] {
        let mut pair = Pair::default();
        for (at, numbers) in ["inf 1", "1e30 -1", "0 0", "-0x1.8p1 0X10"].iter().enumerate() {
            assert_eq!(pair.say(&format!("VADD k VALUES 2 {numbers} e{at} {storage}")), "1");
        }
        assert_eq!(pair.say(&format!(r#"VADD k FP32 "\xff\xff\xff\xffabcd" nan {storage}"#)), "1");
        assert_eq!(names(&mut pair.primary, "VSIM k ELE e0").len(), 5);
        assert_eq!(names(&mut pair.primary, "VSIM k VALUES 2 -3 16")[0], "e3");
        let set = set_of(&pair.primary);
        let stored = set.stored(set.elements.find(b"nan").unwrap().0);
        assert_eq!(stored.length.to_bits(), f32::NAN.to_bits());
        assert!(!stored.bytes.contains(&0xff) && set.has_same_contents(set));
    }
}

#[test]
fn limits_hold_for_clients_but_not_for_a_replay() {
    let wide = format!("FP32 {}", "abcd".repeat(65_537));
    let reduced = format!("REDUCE 257 FP32 {}", "abcd".repeat(65_536));
    for (vector, options, error) in [
        ("VALUES 1 1", "EF 10001", "EF: this VADD allows at most 10000"),
        ("VALUES 1 1", "M 513", "M: this VADD allows at most 512"),
        (&reduced, "", "REDUCE: this VADD allows at most 256"),
        (&wide, "", "vector specification"),
        ("REDUCE 2 VALUES 1 1", "", "vector specification"),
    ] {
        let (mut memory, line) = (Memory::new(0), format!("VADD k {vector} a {options}"));
        assert_eq!(say(&mut memory, &line), format!("-ERR invalid {error}"));
        assert!(memory.keys.is_empty());
        memory.is_replay = true;
        assert_eq!(say(&mut memory, &line), "1", "{error}");
        memory.is_replay = false;
        assert_eq!(say(&mut memory, &line) == "0", error.contains(": ") && !error.contains("EF"));
    }
}

#[test]
fn samples_are_distinct_or_repeated_and_uniform() {
    let mut memory = filled(600, 2, "EF 4");
    for count in [1, 299, 300, 600, 601] {
        let found = names(&mut memory, &format!("VRANDMEMBER k {count}"));
        assert_eq!([found.len(), BTreeSet::from_iter(found).len()], [count.min(600); 2]);
    }
    let mut counts = BTreeMap::new();
    for name in names(&mut memory, "VRANDMEMBER k -120000") {
        *counts.entry(name).or_insert(0) += 1;
    }
    assert!(counts.len() == 600 && counts.values().all(|count| (140..270).contains(count)));
    let singles: BTreeSet<_> = (0..9).map(|_| say(&mut memory, "VRANDMEMBER k")).collect();
    assert!(singles.len() > 5);
    let refusal = say(&mut memory, "VRANDMEMBER k -9223372036854775808");
    assert_eq!(refusal, "-ERR COUNT value must be at least -1000000");
}
