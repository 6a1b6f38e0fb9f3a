//! Tests of what large documents, long vectors and late pages may cost.

use holdfast_vectors::Handle;

use super::*;
use crate::run::gather::{beam_max, visits_max};
use crate::task::Highlight;

fn outcome(node: &Node, selection: Selection) -> Result<Rows, Error> {
    let source = Source { store: &node.store, db: 0, now_ms: 0 };
    let mut run = Run::new(Task::Select(selection.into()));
    let mut steps = std::iter::repeat_with(|| run.step(&node.index, &source, &node.slots));
    steps.find_map(Result::transpose).unwrap()
}

fn highlighted(node: &Node, query: &str, tag_bytes: usize) -> Result<Rows, Error> {
    let tag = vec![b'_'; tag_bytes];
    let highlight = Some(Highlight { fields: Vec::new(), open: tag.clone(), close: tag });
    let markup = Markup { highlight, summary: None };
    outcome(node, Selection { loads: loads("t"), markup, ..node.selection(query, &[]) })
}

#[test]
fn a_row_is_not_much_larger_than_its_document() {
    let mut node = Node::new("SCHEMA t TEXT");
    node.set("a", &[("t", "x ".repeat(10_000)), ("blob", "b".repeat(1 << 20))]);
    let copies =
        |count| Selection { loads: loads(&"blob ".repeat(count)), ..node.selection("*", &[]) };
    assert!(outcome(&node, copies(3)).is_ok() && highlighted(&node, "x", 10).is_ok());
    for result in [outcome(&node, copies(1000)), highlighted(&node, "x", 1024)] {
        assert!(result.err().unwrap().0.contains("twice the size"));
    }
    let work = [1, 8].map(|count| Task::Select(copies(count).into()));
    let [once, often] = work.map(|task| node.measure(task, STEP_WORK).1.iter().sum::<usize>());
    assert!(often > 7 * once, "{once} {often}");
}

#[test]
fn highlighting_compares_each_term_once_and_has_a_limit() {
    let mut node = Node::new("SCHEMA t TEXT NOSTEM");
    let query = format!("x{}", "|%%%abcdefghijklmnopqrstuvwxyz%%%".repeat(200));
    node.set("a", &[("t", "x ".repeat(2000))]);
    assert!(highlighted(&node, &query, 1).is_ok());
    node.set("a", &[("t", (0..2000).map(|n| format!("x {n} ")).collect::<Vec<_>>().concat())]);
    assert!(highlighted(&node, &query, 1).err().unwrap().0.contains("HIGHLIGHT"));
}

#[test]
fn ordinary_queries_match_a_document_of_megabytes() {
    let mut node = Node::new("SCHEMA t TEXT");
    node.set(
        "a",
        &[("t", (0..400_000).map(|n| format!("word{} ", n % 20_000)).collect::<Vec<_>>().concat())],
    );
    let query = r#"word1* *d77 %%wort5%% w'w?rd9*' "word1 word2 word3" -other*"#;
    assert_eq!(outcome(&node, node.selection(query, &[])).unwrap().total, 1);
}

#[test]
fn long_vectors_get_a_shorter_walk() {
    let [short, usual, long] = [4, 1536, 32_768].map(|dimensions| {
        let options = format!("TYPE FLOAT32 DIM {dimensions} DISTANCE_METRIC L2");
        let node = Node::new(&format!("SCHEMA v VECTOR HNSW 6 {options}"));
        let vectors = node.index.column(0).unwrap().vectors().unwrap();
        (beam_max(vectors), visits_max(vectors, 500))
    });
    assert!(usual.0 >= 500 && usual.1 == short.1, "{short:?} {usual:?}");
    assert!(long.0 < 100 && long.1 < 2500, "{long:?}");
}

#[test]
fn a_changed_array_keeps_the_values_before_the_change() {
    let mut node = Node::new(
        "ON JSON SCHEMA $.n AS n NUMERIC $.g[*] AS g TAG \
         $.v[*] AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
    );
    node.set_json("a", r#"{"n":[1,1],"g":["x","y"],"v":[[1,0],[2,0]]}"#);
    node.set_json("a", r#"{"n":[1,2],"g":["x","z"],"v":[[1,0],[2,0],[0,0]]}"#);
    assert_eq!(node.index.column(2).unwrap().vectors().unwrap().end, Handle(3));
    node.expect(
        "@n:[1 1] -> a\n@n:[2 2] -> a\n@g:{x} -> a\n@g:{y} ->\n@v:[VECTOR_RANGE 0 $v] -> a",
    );
}

/// The rows 50 and 51 of 60.
fn late_page() -> (Node, Selection) {
    let mut node = Node::new("SCHEMA n NUMERIC g TAG");
    (0..60).rev().for_each(|n| node.set(&format!("k{n}"), &[("n", &*n.to_string()), ("g", "x")]));
    let all = node.selection("@g:{x}", &[]);
    (
        node,
        Selection { ranking: by("n", false), limit: 52, skipped: 50, loads: loads("n g"), ..all },
    )
}

#[test]
fn an_answer_for_all_slots_loads_no_skipped_row() {
    let (mut node, selection) = late_page();
    let loaded = |rows: Vec<Row>| rows.iter().filter(|row| !row.fields.is_empty()).count();
    assert_eq!(loaded(node.select(selection.clone())), 2);
    node.slots.remove(holdfast_wire::slot::key_slot(b"k59"));
    assert_eq!(loaded(node.select(selection)), 52);
}

#[test]
fn a_late_page_has_the_fields_of_a_version_that_matches() {
    for (steps, change) in (0..200).zip([["50", "y"], ["99", "x"], ["", ""]].into_iter().cycle()) {
        let (mut node, selection) = late_page();
        let mut run = Run { step_work: 1, ..Run::new(Task::Select(selection.into())) };
        if (0..steps).any(|_| node.step(&mut run).0.is_some()) {
            break;
        }
        // A value that is no number removes the document.
        node.set("k50", &[("n", change[0]), ("g", change[1])]);
        let rows = std::iter::repeat_with(|| node.step(&mut run).0).flatten().next().unwrap().rows;
        assert_eq!(rows.len(), 52);
        for row in &rows[50..] {
            let fields: Vec<_> = row.fields.iter().map(|(_, value)| text(value)).collect();
            assert_eq!(fields, [text(&row.sort_key), "x".into()], "after {steps} steps");
        }
    }
}
