//! What each kind of clause finds, and what a row has.

use holdfast_wire::slot::key_slot;

use super::*;
use crate::task::{Highlight, Scorer, Summary};

const VECTOR: &str = "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

fn sample() -> Node {
    let mut node = Node::new(
        "SCHEMA t TEXT WEIGHT 2 u TEXT SORTABLE INDEXEMPTY g TAG SORTABLE INDEXMISSING n NUMERIC \
         l GEO x TEXT NOSTEM h TAG CASESENSITIVE INDEXEMPTY k TEXT s GEOSHAPE FLAT",
    );
    let a = [
        ("t", "foo bar running baz foo"),
        ("u", "Qux  Foo"),
        ("g", "Red , blue,,a  b"),
        ("n", "1"),
        ("l", "1,2"),
        ("x", "jumping"),
        ("h", "Zed"),
        ("k", "Zed"),
        ("s", "POINT(1 1)"),
    ];
    node.set("a", &a);
    node.set("b", &[("t", "foo the runs"), ("g", "red"), ("n", "2"), ("h", ""), ("k", "alpha")]);
    node.set("c", &[("t", "run x y z w bar q foo"), ("n", "-0"), ("l", "1.1 2")]);
    node
}

fn fields(row: &Row) -> String {
    let pairs = row.fields.iter().map(|(name, value)| format!("{name}={}", text(value)));
    pairs.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_clause_finds_its_documents() {
    let mut node = sample();
    node.set("d", &[("u", ""), ("t", "Größe"), ("n", "inf")]);
    node.expect(
        r#"* -> a b c d
        running -> a b c
        "running" -> a
        jump ->
        @x:jumping -> a
        @u|k:(foo | alpha) -> a b
        foo -bar -> b
        ~qux -> a b c d
        "foo the runs" -> b
        "bar foo" ->
        "foo foo" ->
        (bar foo)=>{$slop: 0} -> a
        (bar foo)=>{$slop: 1; $inorder: true} -> c
        (bar foo)=>{$inorder: true} -> a c
        ((bar | runs) fo* @n:[0 9])=>{$slop: 0} -> a b
        GRÖ* -> d
        *ing -> a
        *lph* -> b
        w'r?n*s' -> b
        %grösse% ->
        %%grösse%% -> d
        @u:"" -> d
        @g:{RED} -> a b
        @g:{a\ \ b | bl*} -> a
        @h:{zed} ->
        @h:{Zed | ""} -> a b
        ismissing(@g) -> c d
        @n:[0 0] -> c
        @n:[(0 (2] -> a
        @n:[2 1] ->
        @n>=2 -> b d
        @n:[(inf inf] ->
        @n!=1 -> b c d
        @l:[1 2 11 km] -> a
        @l:[1 2 12 km] -> a c
        @s:[WITHIN POINT\(1\ 1\)] -> a"#,
    );
}

/// The values for BM25STD are from the formula with the `b` of Redis 8, 0.75.
#[test]
fn scores_are_those_of_redis() {
    use Scorer::*;
    let cases = [
        ("*", [0.2, 0.0714, 0.1163, 1.0, 0.9244]),
        ("foo", [1.0, 0.3571, 0.3968, 5.0, 0.2302]),
        ("running", [1.0, 0.3571, 0.5329, 2.0, 1.7113]),
        ("foo | bar", [1.4, 0.5, 0.6052, 5.0, 0.8420]),
        ("foo ~qux", [1.4, 0.5, 0.6294, 6.0, 1.1369]),
        ("@g:{red} @n:[1 2] @u:foo", [0.7, 0.25, 0.3147, 7.0, 0.6647]),
        ("(foo | bar)=>{$weight: 3}", [4.2, 1.5, 1.8155, 15.0, 2.5260]),
        ("%fop%", [1.0, 0.3571, 0.3968, 5.0, 0.2302]),
    ];
    let mut node = sample();
    for (query, expected) in cases {
        let scores = [TfIdf, TfIdfDocNorm, Bm25, DisMax, Bm25Std].map(|scorer| {
            let rows =
                node.select(Selection { scorer: Some(scorer), ..node.selection(query, &[]) });
            rows[0].score
        });
        let is_close = scores.iter().zip(expected).all(|(score, it)| (score - it).abs() < 3e-4);
        assert!(is_close, "{query}: {scores:?}");
    }
    let ranked = Selection {
        scorer: Some(TfIdf),
        ranking: Ranking::Score,
        ..node.selection("foo bar", &[])
    };
    assert_eq!(node.select(ranked).iter().map(|row| row.score).collect::<Vec<_>>(), [1.4, 1.0]);
}

#[test]
fn only_a_sortable_field_sorts_by_its_folded_text() {
    let mut node = sample();
    for (name, expected) in [("g", "b=red a=red , blue,,a  b c="), ("k", "a=Zed b=alpha c=")] {
        let rows = node.select(Selection { ranking: by(name, false), ..node.selection("*", &[]) });
        let rows = rows.iter().map(|row| format!("{}={}", key(row), text(&row.sort_key)));
        assert_eq!(rows.collect::<Vec<_>>().join(" "), expected);
    }
}

#[test]
fn json_paths_give_several_values_of_every_kind() {
    let mut node = Node::new(&format!(
        "ON JSON SCHEMA $.t AS t TEXT $..g AS g TAG INDEXMISSING $.n AS n NUMERIC $.l[*] AS l GEO \
         $.v[*] AS v {VECTOR}"
    ));
    let json = concat!(
        r#"{"t":["one two",null,"three"],"g":"x,y","o":{"g":true},"#,
        r#""n":[1.0,7],"l":["1,2","3,4"],"v":[[5,0],[1,0]]}"#
    );
    node.set_json("a", json);
    node.set_json("b", r#"{"n":2.0,"v":[[2,0]],"b":false}"#);
    node.set_json("failed", r#"{"n":"1"}"#);
    node.set("hash", &[("n", "1")]);
    node.expect(
        r#"* -> a b
        two three -> a
        "two three" ->
        @g:{x\,y} @g:{true} -> a
        ismissing(@g) -> b
        @n:[2 6] -> b
        @n:[7 7] -> a
        @l:[3 4 1 m] -> a
        @v:[VECTOR_RANGE 1 $v] -> a
        *=>[KNN 2 @v $v] -> a b"#,
    );
    let mut selection = node.selection("*=>[KNN 2 @v $v AS d]", &[0.0, 0.0]);
    selection.loads = loads("d n g $.b b");
    let rows = node.select(selection.clone());
    assert_eq!([fields(&rows[0]), fields(&rows[1])], ["d=1 n=[1.0,7] g=x,y", "d=4 n=2 $.b=0"]);
    let rows = node.select(Selection { loads_all: true, loads_all_matches: true, ..selection });
    assert_eq!(fields(&rows[0]), format!(r#"$=[{json}] d=1 n=[[1.0,7]] g=["x,y",true]"#));
}

#[test]
fn a_bad_value_removes_its_document_and_is_reported() {
    let mut node = Node::new(&format!("PREFIX 1 k SCHEMA n NUMERIC v {VECTOR}"));
    ["k1", "k2", "k3", "other"].into_iter().for_each(|key| node.set(key, &[("n", "1")]));
    node.set("k1", &[("n", "one")]);
    node.set("k2", &[("v", "abc")]);
    assert_eq!((node.keys("*"), node.index.len()), ("k3".into(), 1));
    let names = ["num_docs", "indexing failures", "last indexing error key", "last indexing error"];
    let row = node.answer(Task::Statistics).rows.remove(0);
    let error = "Could not add vector with blob size 3 (expected size 8)";
    assert_eq!(names.map(|name| text(row.get(name).unwrap())), ["1", "2", "k2", error]);
    node.slots.remove(key_slot(b"k3"));
    assert_eq!(node.answer(Task::Statistics).rows[0].get("num_docs"), Some(&Value::Number(0.0)));
}

#[test]
fn an_expired_field_changes_what_matches_even_if_the_store_still_has_it() {
    let mut node = Node::new("FILTER !exists(@hidden) SCHEMA g TAG INDEXMISSING");
    for (key, expiring, lasting) in [("a", "g", "x"), ("b", "hidden", "g"), ("c", "x", "x")] {
        let mut hash = node.hash(&[(expiring, "1"), (lasting, "1")]);
        hash.set_expiry(expiring.as_bytes(), Some(10), &node.store.limits());
        node.put(key, hash.into(), None);
    }
    node.now_ms = 10;
    node.expect("@g:{1} -> a\nismissing(@g) -> c");
    assert!(node.index.len() == 2 && !node.index.contains(b"b"));
    node.now_ms = 11;
    node.expect("@g:{1} -> b\nismissing(@g) -> a");
}

#[test]
fn fields_of_a_document_give_its_language_score_and_payload() {
    let mut node =
        Node::new("LANGUAGE_FIELD l SCORE_FIELD s SCORE 0.5 PAYLOAD_FIELD p SCHEMA t TEXT");
    node.set("a", &[("t", "Kinder"), ("l", "german"), ("s", "0.25"), ("p", "load")]);
    node.set("b", &[("t", "Kinder")]);
    node.expect("kind -> a");
    let all = Selection { loads_all: true, loads: loads("__payload"), ..node.selection("*", &[]) };
    let rows = node.select(Selection { scorer: Some(Scorer::DocScore), ..all });
    assert_eq!((rows[0].score, rows[1].score), (0.25, 0.5));
    assert_eq!(fields(&rows[0]), "t=Kinder __payload=load");
}

#[test]
fn a_write_touches_only_the_fields_that_differ() {
    let mut node = Node::new(&format!("SCHEMA n NUMERIC v {}", VECTOR.replace("FLAT", "HNSW")));
    let set = |node: &mut Node, number: &str, other: &str| {
        node.set("a", &[("n", number.into()), ("v", blob(&[1.0, 2.0])), ("o", other.into())]);
        (node.index.rewrite_count(), node.index.backlog())
    };
    assert_eq!(set(&mut node, "1", "x"), (0, 1));
    node.link();
    assert_eq!([set(&mut node, "1", "y"), set(&mut node, "2", "y")], [(0, 0), (1, 0)]);
    assert!(!node.index.extend(schema("SCHEMA n NUMERIC o TAG")));
    let mut extended = node.index.schema().clone();
    extended.fields.extend(schema("SCHEMA o TAG").fields);
    assert!(node.index.extend(extended));
    assert_eq!(set(&mut node, "2", "y"), (2, 0));
    node.expect("@o:{y} @n:[2] -> a");
}

#[test]
fn listings_count_only_the_given_slots() {
    let mut node = sample();
    let list = |node: &mut Node| {
        [Task::TagValues(2), Task::SimilarTerms { term: "bat".into(), distance: 1 }].map(|task| {
            let rows = node.answer(task).rows;
            rows.iter()
                .map(|row| format!("{}={}", key(row), row.score))
                .collect::<Vec<_>>()
                .join(" ")
        })
    };
    assert_eq!(list(&mut node), ["red=1 a  b=1 blue=1", "bar=2 baz=1"]);
    node.slots.remove(key_slot(b"a"));
    assert_eq!(list(&mut node), ["red=1", "bar=1"]);
}

#[test]
fn terms_are_highlighted_and_summarized() {
    let mut node = Node::new("SCHEMA t TEXT u TEXT g TAG");
    let long =
        (0..100).map(|n| if [20, 23, 60].contains(&n) { "Kings".into() } else { format!("w{n}") });
    node.set("a", &[("t", &*long.collect::<Vec<_>>().join(" ")), ("u", "Henry IV"), ("g", "king")]);
    let mut selection = node.selection("king hen* -nothing", &[]);
    selection.loads = loads("t u g");
    selection.markup = Markup {
        highlight: Some(Highlight { fields: Vec::new(), open: b"<".into(), close: b">".into() }),
        summary: Some(Summary {
            fields: vec!["t".into()],
            fragments: 2,
            length: 6,
            separator: b"...".into(),
        }),
    };
    let expected = "t=w18 w19 <Kings> w21 w22 <Kings> w24 w25 w26...\
                    w56 w57 w58 w59 <Kings> w61 w62 w63 w64... u=<Henry> IV g=king";
    assert_eq!(fields(&node.select(selection)[0]), expected);
}

#[test]
fn a_distance_that_is_no_number_comes_last() {
    let mut node = Node::new(&format!("SCHEMA v {VECTOR}"));
    for (key, x) in [("a", f32::NAN), ("b", f32::INFINITY), ("c", 1.0), ("d", -1.0)] {
        node.set(key, &[("v", blob(&[x, 0.0]))]);
    }
    node.expect("*=>[KNN 9 @v $v] -> c d b a\n*=>[KNN 1 @v $v] -> c\n*=>[KNN 0 @v $v] ->");
}

#[test]
fn the_answer_is_for_the_slots_of_the_last_step() {
    let mut node = sample();
    let task = Task::Select(node.selection("foo", &[]).into());
    for earlier in 0..node.measure(task.clone(), 1).1.len() {
        let mut run = Run { step_work: 1, ..Run::new(task.clone()) };
        node.slots = SlotSet::full();
        (0..earlier).for_each(|_| assert_eq!(node.step(&mut run).0, None));
        node.slots.remove(key_slot(b"a"));
        let Rows { total, rows } = (0..100).find_map(|_| node.step(&mut run).0).unwrap();
        assert_eq!((total, rows.iter().map(key).collect()), (2, vec!["b", "c"]));
    }
}
