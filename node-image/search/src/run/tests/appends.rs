//! An index that takes appended elements by themselves equals one that reads the whole key.

use holdfast_types::random::Random;

use super::*;
use crate::index::Append;
use crate::task::Scorer;

const SCHEMA: &str = "ON JSON SCHEMA $.h[*] AS h TEXT WEIGHT 3 $.g AS g TAG $.n[*] AS n NUMERIC \
    $.x.o[*].t AS t TEXT $.x.o[*].g AS og TAG INDEXMISSING \
    $.x.o[*].v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

#[test]
fn appending_equals_reading_the_key_again() {
    let (mut random, mut memory, mut taken) = (Random::new(1), Memory::new(0), 0);
    let [mut fast, mut plain] = [SCHEMA; 2].map(Node::new);
    for round in 0..1500 {
        let [a, b] = [40, 5].map(|end| random.below(end));
        let rest = match random.below(8) {
            _ if round % 150 == 0 => r#"$ {"h":[],"g":[],"n":[],"x":{"o":[]},"y":[]}"#.to_owned(),
            _ if round % 150 == 145 => ["$.g [\"a\"]", "$.n \"a\""][round / 150 % 2].to_owned(),
            0 => format!(r#"$.h "w{a}-kings""#),
            1 => format!(r#"$.g "G{a}" null "g{b}""#),
            2 => format!(".n {a} {b}"),
            3 => ["$.y 1", "$.x 1", "$.x.o {}"][a as usize % 3].to_owned(),
            _ => format!(r#"$.x.o {{"t":"w{a}-w{b}-the-kings","g":"g{a}","v":[{a},{b}]}}"#),
        };
        let line = format!("JSON.{} k {rest}", if round % 150 == 0 { "SET" } else { "ARRAPPEND" });
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let mut reply = ReplyBuf::new(Protocol::Resp2);
        memory.run(&args, &mut reply);
        let text = holdfast_types::json_path::Node::root(&**memory.keys.values().next().unwrap());
        plain.set_json("k", str::from_utf8(&text.unwrap().text()).unwrap());
        let source = Source { store: &plain.store, db: 0, now_ms: 0 };
        match Append::parse(0, &args).and_then(|append| fast.index.append(&source, &append)) {
            Some(()) => taken += 1,
            None => fast.index.refresh(&source, b"k"),
        }
        let queries = format!(
            r#"king w{a},"w{a} w{b}","kings w{a}",@h:w{a},@g:{{g*}} ~@og:{{g{a}}},@n:[{a} {a}]"#
        ) + ",ismissing(@og),*=>[KNN 1 @v $v]";
        for query in queries.split(',') {
            let [fast, plain] = [&mut fast, &mut plain].map(|node| {
                let scorer = Some([Scorer::Bm25Std, Scorer::TfIdf][round % 2]);
                node.select(Selection { scorer, ..node.selection(query, &[a as f32, 0.0]) })
            });
            assert_eq!(fast, plain, "{round} {line}: {query}");
        }
        let postings = |node: &Node| {
            let all = node.index.terms();
            let blocks = all.from(b"").flat_map(|(_, id)| all.postings(id).unwrap().blocks_from(0));
            blocks.map(|it| [it.heads().as_flattened(), it.gaps()].concat()).collect::<Vec<_>>()
        };
        assert_eq!(postings(&fast), postings(&plain), "{round} {line}");
        let rewrites = fast.index.rewrite_count();
        fast.index.refresh(&Source { store: &plain.store, db: 0, now_ms: 0 }, b"k");
        assert_eq!(fast.index.rewrite_count(), rewrites, "{round} {line}");
    }
    assert!(taken > 1000, "{taken}");
}
