//! Snapshots, migrations, and the comparison with another server's set.

use super::*;
use crate::count_min::tests::run_damaged;
use crate::format::Fields;

fn load(all: Vec<Field<'static>>) -> Result<Box<dyn Object>, crate::DecodeError> {
    let mut fields = Fields::default();
    all.into_iter().for_each(|field| fields.push(field));
    TYPE.formats[0].decode(0, fields)
}

fn after(lines: &str) -> Box<dyn Object> {
    let mut memory = Memory::new(0);
    lines.split(';').for_each(|line| assert!(!say(&mut memory, line).starts_with('-'), "{line}"));
    set_of(&memory).share()
}

/// What Redis 8.8 saves after `VADD k REDUCE 2 VALUES 3 1 2 3 b NOQUANT`, with this matrix.
fn saved_by_redis(signs: [f32; 6]) -> Vec<Field<'static>> {
    let matrix = signs.iter().flat_map(|sign| (sign * f32::from_bits(0x3f13_cd3a)).to_le_bytes());
    let texts = [matrix.collect(), b"b".to_vec(), b"\xe8\xdcr?\x9b\xe8\xa1>".to_vec()];
    let node = [9, 1, 0x100_0001, 0, 32, 0, 0, 16, 0, 0x4069_b1e9].map(Field::Unsigned);
    let header = [2, 1, 0x1000, 1, 3].map(Field::Unsigned).into_iter();
    header.chain(texts.map(|text| Field::Text(text.into()))).chain(node).collect()
}

#[test]
fn a_projection_gives_the_bits_that_redis_saves() {
    let theirs = load(saved_by_redis([1.0, 1.0, 1.0, 1.0, -1.0, 1.0])).unwrap();
    assert!(*theirs == *after("VADD k REDUCE 2 VALUES 3 1 2 3 b NOQUANT"));
}

#[test]
fn another_matrix_is_kept_and_used() {
    let mut pair = Pair::default();
    let set = load(saved_by_redis([1.0, 0.0, 0.0, 0.0, 0.0, 0.0])).unwrap();
    assert!(recreated(set.as_ref()).is_none());
    pair.primary.keys.insert(b"k".to_vec(), set);
    assert_eq!(pair.say("VADD k REDUCE 2 VALUES 3 1 2 3 c NOQUANT"), "1");
    assert_eq!(pair.say("VEMB k c"), r#"["0.5773502588272095", "0"]"#);
}

#[test]
fn damaged_fields_are_refused_or_work() {
    for (reduce, storage) in [("", "Q8"), ("REDUCE 2", "NOQUANT"), ("", "BIN")] {
        let (mut pair, mut random) = (Pair::default(), Random::new(1));
        let mut add =
            |at| format!("VADD k {reduce} {} e{at} {storage} M 4", values(&mut random, 3));
        (0..6).for_each(|at| assert_eq!(pair.say(&add(at)), "1"));
        pair.say("VSETATTR k e2 {}");
        let reads = ["VSIM k ELE e1 EF 1 COUNT 1", "VLINKS k e0 WITHSCORES", "VEMB k e3"];
        let writes = [&add(7), &add(1), "VREM k e0", "VREM k e2", "VINFO k", "VRANDMEMBER k -3"];
        run_damaged(&pair, &[&reads[..], &writes].concat());
    }
}

#[test]
fn a_repeated_name_and_a_one_way_link_are_refused() {
    let fields = saved(after("VADD k VALUES 1 1 a; VADD k VALUES 1 1 b").as_ref());
    let name = fields.iter().position(|field| *field == Field::Text(b"b"[..].into())).unwrap();
    let [mut repeated, mut one_way] = [fields.clone(), fields];
    repeated[name] = Field::Text(b"a"[..].into());
    let [count, links] = [2, 5].map(|at| name + at);
    let Field::Unsigned(numbers) = one_way[count] else { panic!() };
    [one_way[count], one_way[links]] = [numbers - 1, 0].map(Field::Unsigned);
    one_way.remove(links + 2);
    assert!(format!("{:?}", load(repeated)).contains("an element twice"));
    assert!(format!("{:?}", load(one_way)).contains("invalid links"));
}

#[test]
fn a_migration_builds_the_same_graph_in_short_commands_also_across_a_snapshot() {
    for options in ["NOQUANT", "Q8", "BIN"] {
        let mut source = filled(900, 40, &format!("{options} M 4 EF 10"));
        (0..900).step_by(3).for_each(|at| _ = say(&mut source, &format!("VREM k e{at}")));
        let mut target = Memory { is_replay: true, ..Memory::new(0) };
        assert!(set_of(&source).recreate(b"k", &mut |args| {
            assert!(args.concat().len() < 20_000);
            assert!(matches!(run(&mut Memory::new(0), args), Value::Error(_)), "a client");
            assert_eq!(run(&mut target, args), Value::Integer(1));
            let copy = reloaded(set_of(&target));
            assert!(matches!(run(&mut target, args), Value::Error(_)), "a repetition");
            target.keys.insert(b"k".to_vec(), copy);
        }));
        assert!(saved(set_of(&source)) == saved(set_of(&target)));
    }
}

#[test]
fn an_invalid_part_of_a_migration_changes_nothing() {
    let mut target = Memory { is_replay: true, ..Memory::new(0) };
    assert_eq!(say(&mut target, r#"VADD k STORED 1 4097 0 a "" x 0 "\x00\x00\x00\x00""#), "1");
    let before = set_of(&target).share();
    for links in [&[][..], &[1], &[1, 2], &[1, 9], &[2, 0, 0], &[0, 1, 0], &[0; 18]] {
        let links: Vec<_> = links.iter().flat_map(|number: &u32| number.to_le_bytes()).collect();
        let args: Vec<_> = "VADD k STORED 1 4097 0 b  x 0 \0\0\0\0 c  x 0".split(' ').collect();
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).chain([&links[..]]).collect();
        assert!(matches!(run(&mut target, &args), Value::Error(_)), "{links:?}");
        assert!(*before == *set_of(&target).share());
    }
}

#[test]
fn only_rounding_may_differ_between_servers() {
    for storage in ["NOQUANT", "Q8", "BIN"] {
        let of = |rest: &str| after(&format!("VADD k VALUES 3 {rest} {storage}"));
        let set = of("1 -2 3 a");
        assert!(set.has_same_contents(of("1 -2 3.000001 a").as_ref()));
        for other in ["1 2 3 a", "2 -4 6 a", "1 -2 3 b", "1 -2 3 a SETATTR 1", "1 -2 3 a M 5"] {
            assert!(!set.has_same_contents(of(other).as_ref()) && *set != *of(other), "{other}");
        }
    }
}
