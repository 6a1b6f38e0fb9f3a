//! Tests of counted work and of memory.

use std::alloc::System;
use std::process::Command;

use cap::Cap;
use holdfast_types::random::Random;

use super::*;

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const SCHEMA: &str = "SCHEMA id TAG half TAG n NUMERIC t TEXT \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

/// Ten documents share an `id`.
fn fields(number: usize) -> [(&'static str, Vec<u8>); 5] {
    [
        ("id", (number / 10).to_string().into()),
        ("half", (number % 2).to_string().into()),
        ("n", number.to_string().into()),
        ("t", format!("common w{} x{}", number / 10, number % 50).into()),
        ("v", blob(&[number as f32, 0.0])),
    ]
}

fn filled(len: usize) -> Node {
    let mut node = Node::new(SCHEMA);
    (0..len).for_each(|number| node.set(&format!("k{number}"), &fields(number)));
    node
}

fn measure(node: &mut Node, query: &str, ranking: Ranking, limit: usize) -> (Rows, Vec<usize>) {
    let selection =
        Selection { ranking, limit, loads_all: true, ..node.selection(query, &[0.0; 2]) };
    node.measure(Task::Select(selection.into()), STEP_WORK)
}

#[test]
fn a_selective_query_takes_one_step_and_the_same_work_over_ten_times_the_documents() {
    let mut nodes = [2000, 20_000].map(filled);
    let queries = [
        "@id:{7}",
        "@n:[70 79]",
        "@half:{0} @id:{7}",
        "@half:{0} @n:[70 79]",
        "(@half:{0} @n:[70 79]) | w8",
        "@id:{7} -*99",
        "@n:[0 inf] common -@half:{0} (w7 | @id:{8})",
        "*mon @v:[VECTOR_RANGE 1e9 $v] @id:{7}",
        "(@id:{7})=>[KNN 3 @v $v]",
    ];
    for query in queries {
        let [(rows, small), (_, large)] =
            nodes.each_mut().map(|it| measure(it, query, Ranking::Any, 10));
        assert!(!rows.rows.is_empty() && large.len() == 1, "{query}: {large:?}");
        assert!(large[0] <= small[0] * 11 / 10, "{query}: {small:?} {large:?}");
    }
}

#[test]
fn every_step_is_short_however_many_documents_match() {
    let mut node = filled(20_000);
    let tags: Vec<_> = (0..2000).map(|tag| tag.to_string()).collect();
    let tags = format!("@id:{{{}}}", tags.join("|"));
    let queries = ["*", "common", "%%w1%% | *7 | x*", "@n:[0 inf]", &tags, "*=>[KNN 20000 @v $v]"];
    for (query, sorted) in queries.into_iter().zip(["t", "n"].into_iter().cycle()) {
        let (rows, steps) = measure(&mut node, query, by(sorted, true), usize::MAX);
        assert_eq!((rows.total, rows.rows.len()), (20_000, 20_000), "{query}");
        assert!(steps.iter().all(|work| *work < 4 * STEP_WORK), "{query}: {steps:?}");
    }
    let (rows, steps) = node.measure(Task::TagValues(0), STEP_WORK);
    assert!(rows.total == 2000 && steps.iter().all(|work| *work < 2 * STEP_WORK), "{steps:?}");
}

#[test]
fn the_graph_finds_the_nearest_with_less_work_than_a_scan() {
    let options = "TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2";
    let mut node = Node::new(&format!(
        "SCHEMA n NUMERIC v VECTOR FLAT 6 {options} \
         v AS h VECTOR HNSW 8 {options} EF_CONSTRUCTION 40"
    ));
    let mut random = Random::new(1);
    let mut vector = || [0; 4].map(|_| random.below(1000) as f32);
    for number in 0..5000 {
        let fields = [("n", (number % 100).to_string().into()), ("v", blob(&vector()))];
        node.set(&format!("k{number}"), &fields);
        // The last ones stay out of the graph.
        if number == 4900 {
            node.link();
        }
    }
    let queries = ["*=>[KNN 10 @F $v]", "@n:[0 49]=>[KNN 10 @F $v]", "@F:[VECTOR_RANGE 40000 $v]"];
    for query in queries.into_iter().chain(["(-@n:[1 99])=>[KNN 60 @F $v]"]) {
        let (mut found, mut wanted, mut work) = (0, 0, [0; 2]);
        for target in [0; 20].map(|_| vector()) {
            let [exact, near] = [("@v", 0), ("@h", 1)].map(|(field, at)| {
                let selection = node.selection(&query.replace("@F", field), &target);
                let (rows, steps) = node.measure(Task::Select(selection.into()), STEP_WORK);
                work[at] += steps.iter().sum::<usize>();
                rows.rows
            });
            assert!(exact.len() == near.len() || query.contains("RANGE"), "{query}");
            found += near.iter().filter(|row| exact.contains(row)).count();
            wanted += exact.len();
        }
        assert!(wanted >= 200 && found * 100 >= wanted * 95, "{query}: {found} of {wanted}");
        assert!(work[1] * 2 < work[0] || query.contains('-'), "{query}: {work:?}");
    }
}

/// The allocator counts for all threads, so this runs again in a process of its own.
#[test]
fn heap_bytes_follows_the_allocator() {
    if std::env::var_os("IS_ALONE").is_none() {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let output = command.arg("heap_bytes_follows_the_allocator").env("IS_ALONE", "1").output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(output.contains("ok. 1 passed"), "{output}");
    }
    let mut random = Random::new(1);
    for terms in [0, 100] {
        let (mut full, empty) = (Node::new("PREFIX 1 other SCHEMA t TEXT"), Node::new(SCHEMA));
        let keys: Vec<_> = (0..200_000 / (terms + 10)).map(|number| format!("k{number}")).collect();
        for (number, key) in keys.iter().enumerate() {
            let mut fields = fields(number);
            let mut term = || format!(" t{}s", 1_000_000 / (1 + random.below(20_000).pow(2) / 400));
            (0..terms).for_each(|_| fields[3].1.extend(term().bytes()));
            full.set(key, &fields);
        }
        let mut index = Index::new(schema(SCHEMA), 1);
        let (start, allocated) = (index.heap_bytes(), ALLOCATOR.allocated());
        for (store, stride) in [(&full.store, 1), (&empty.store, 2), (&empty.store, 1)] {
            for key in keys.iter().step_by(stride) {
                index.refresh(&Source { store, db: 0, now_ms: 0 }, key.as_bytes());
            }
            let (counted, truth) = (index.heap_bytes() - start, ALLOCATOR.allocated() - allocated);
            println!("{terms} terms, {} keys: {counted} of {truth}", index.len());
            assert!(counted.abs_diff(truth) < truth / 5 + 4096);
        }
        assert_eq!(index.heap_bytes(), start);
    }
}

#[test]
fn a_query_that_is_too_much_for_one_document_fails() {
    let mut node = Node::new("SCHEMA t TEXT");
    node.set("a", &[("t", "x ".repeat(5000))]);
    let selection = node.selection(&format!("\"{}\"", "x ".repeat(200)), &[]);
    let source = Source { store: &node.store, db: 0, now_ms: 0 };
    let error = Run::new(Task::Select(selection.into())).step(&node.index, &source, &node.slots);
    assert!(error.unwrap_err().0.contains("too complex"));
}

#[test]
fn a_run_neither_returns_nor_keeps_a_row_beyond_its_memory() {
    let mut node = Node::new("SCHEMA g TAG");
    for key in ["a", "b"] {
        node.set(key, &[("large", "x".repeat(1 << 20))]);
        let selection = Selection { loads: loads("large"), ..node.selection("*", &[]) };
        let mut run = Run::new(Task::Select(selection.into())).within(1 << 19);
        let source = Source { store: &node.store, db: 0, now_ms: 0 };
        assert_eq!(run.step(&node.index, &source, &node.slots).err(), Some(NEEDS_ROOM));
        assert!(key == "a" || run.heap_bytes() < 1 << 19);
    }
}
