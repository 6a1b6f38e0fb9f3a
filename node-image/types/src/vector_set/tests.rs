//! Tests of vector sets. Expected numbers are those of Redis 8.8.

mod commands;
mod filters;
mod formats;
mod structure;

use holdfast_wire::resp::{Value, request};

use super::*;
use crate::bloom::tests::{check, run};
use crate::harness::{Memory, Pair, recreated, reloaded, shown};
use crate::random::Random;

fn ask(memory: &mut Memory, line: &str) -> Value {
    let args = request::split_words(line.as_bytes()).unwrap();
    run(memory, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn say(memory: &mut Memory, line: &str) -> String {
    shown(&ask(memory, line))
}

fn set_of(memory: &Memory) -> &VectorSet {
    (memory.keys[b"k".as_slice()].as_ref() as &dyn Any).downcast_ref().unwrap()
}

/// `VALUES` with random numbers from -1 to 1.
fn values(random: &mut Random, dimensions: usize) -> String {
    let numbers = (0..dimensions).map(|_| format!(" {}", random.below(2001) as f32 / 1000.0 - 1.0));
    format!("VALUES {dimensions}{}", numbers.collect::<String>())
}

/// The key `k` with the elements `e0` and up. Each has its number as the field `n`.
fn filled(count: usize, dimensions: usize, options: &str) -> Memory {
    let (mut memory, mut random) = (Memory::new(0), Random::new(5));
    for at in 0..count {
        let vector = values(&mut random, dimensions);
        let line = format!(r#"VADD k {vector} e{at} {options} SETATTR '{{"n":{at}}}'"#);
        assert_eq!(say(&mut memory, &line), "1");
    }
    memory
}

fn names(memory: &mut Memory, line: &str) -> Vec<String> {
    let Value::Array(all) = ask(memory, line) else { panic!("{line}") };
    all.iter().map(|name| String::from_utf8(name.as_bytes().unwrap().to_vec()).unwrap()).collect()
}

fn saved(object: &dyn Object) -> Vec<Field<'static>> {
    object.fields().map(Field::into_owned).collect()
}
