//! Tests that several shards, each with its own index, give the scores of one.

use holdfast_types::random::Random;
use holdfast_wire::slot::{Slot, key_slot};

use super::*;

const REQUESTS: &str = r#"FT.SEARCH s w1 WITHSCORES
    FT.SEARCH s "w1|w7|kings" WITHSCORES LIMIT 5 30
    FT.SEARCH s "w2 ~w9 -w3 @g:{g1|g2*}" WITHSCORES
    FT.SEARCH s '"w1 w2"' WITHSCORES
    FT.SEARCH s "w2* | %kong% | *3 | w23" WITHSCORES
    FT.SEARCH s * WITHSCORES
    FT.SEARCH s "w1 u8" WITHSCORES SCORER TFIDF
    FT.SEARCH s "@n:[1 5]" WITHSCORES SCORER BM25
    FT.SEARCH s w5 WITHSCORES SCORER BM25STD.NORM SORTBY n
    FT.SEARCH s "w3=>[KNN 9 @v $q]" PARAMS 2 q a WITHSCORES
    FT.AGGREGATE s w6 ADDSCORES GROUPBY 0 REDUCE SUM 1 @__score
    FT.HYBRID s SEARCH w4 VSIM @v $q COMBINE LINEAR 2 WINDOW 20 PARAMS 2 q c"#;

struct Shards {
    all: Vec<(Shard, SlotSet)>,
    rounds: usize,
    /// The size of the last request without its slots.
    request_bytes: usize,
}

impl Shards {
    /// The first also has copies of some other slots, as during a migration.
    fn new(count: u16) -> Self {
        let shard = |number: u16| {
            let (mut shard, mut random) = (Shard::new(b""), Random::new(1));
            shard.run_lines(
                b"FT.CREATE s PREFIX 1 k SCHEMA t TEXT g TAG n NUMERIC \
                  v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2",
            );
            let slots: SlotSet = Slot::all().filter(|slot| slot.0 % count == number).collect();
            for _ in 0..1500 {
                let [key, len, n] = [900, 20, 10].map(|end| random.below(end));
                let terms = (0..len).map(|_| format!("w{}", 99 / (1 + random.below(99))));
                let (text, name) = (terms.collect::<Vec<_>>().join(" "), format!("k{key}"));
                let last = ["king", "kings", ""][key as usize % 3];
                if slots.contains(key_slot(name.as_bytes())) || number == 0 && key % 4 == 0 {
                    let line = format!("HSET {name} t '{text} u{key} {last}' g g{len} n {n} v {n}");
                    shard.run_lines(line.as_bytes());
                    shard.indexes.follow(&mut shard.store, NOW_MS, None);
                }
            }
            (shard, slots)
        };
        Self { all: (0..count).map(shard).collect(), rounds: 0, request_bytes: 0 }
    }

    fn ask(&mut self, line: &str) -> String {
        let args = split_words(line.trim().as_bytes()).unwrap();
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        let limits =
            Limits { default_dialect: 2, results_max: 1000, timeout_ms: 0, bytes_max: 1 << 28 };
        let state = (self.all[0].0.indexes.catalog().clone(), SharedCursors::default());
        let mut call =
            Call::new((0, Protocol::Resp2, Box::new(|_, _| true)), &args, limits, state, 1);
        self.rounds = 0;
        String::from_utf8(coordinate(&mut call, self).unwrap()).unwrap()
    }
}

impl Cluster for Shards {
    fn own_id(&self) -> NodeId {
        NodeId([0; _])
    }

    fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
        (0..).zip(&self.all).map(|(number, it)| (NodeId([number; _]), it.1.clone())).collect()
    }

    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
        self.rounds += 1;
        let answer = |(NodeId([number, ..]), request): (NodeId, Request)| {
            self.request_bytes =
                Request { slots: SlotSet::new(), ..request.clone() }.encode().len();
            let request = Request::decode(&request.encode()).unwrap();
            Response::decode(&self.all[usize::from(number)].0.answer(request).encode(), &mut |_| {
                Ok(())
            })
            .unwrap()
        };
        requests.into_iter().map(answer).collect()
    }

    fn pause(&mut self, _: u64) -> bool {
        false
    }

    fn elapsed_ms(&self) -> f64 {
        0.0
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

#[test]
fn three_shards_give_the_ranking_and_the_scores_of_one() {
    let [mut one, mut three] = [1, 3].map(Shards::new);
    for request in REQUESTS.lines() {
        assert_eq!(three.ask(request), one.ask(request), "{request}");
        assert_eq!([one.rounds, three.rounds], [1, 2], "{request}");
    }
}

#[test]
fn a_query_whose_scores_need_no_statistics_takes_one_round() {
    let mut shards = Shards::new(3);
    for rest in ["w1 SORTBY n", "w1 LIMIT 0 0", "'@n:[1 2] -w1'", "'*=>[KNN 1 @v $q]' PARAMS 2 q a"]
    {
        shards.ask(&format!("FT.SEARCH s {rest}"));
        assert_eq!(shards.rounds, 1, "{rest}");
    }
}

#[test]
fn a_pattern_with_too_many_terms_finds_every_document() {
    let [one, three] = [1, 3].map(|count| Shards::new(count).ask("FT.SEARCH s u* WITHSCORES"));
    assert!(one != three && one.lines().nth(1) == three.lines().nth(1));
}

#[test]
fn the_limit_on_terms_applies_to_all_shards_together() {
    let mut shards = Shards::new(3);
    for (query, is_shared) in [("u1*|u2*", true), ("u1*|u2*|u3*", false)] {
        shards.ask(&format!("FT.SEARCH s {query} WITHSCORES"));
        assert_eq!(shards.request_bytes > 1000, is_shared, "{query}: {}", shards.request_bytes);
    }
}

#[test]
fn localonly_reads_the_slots_of_one_node() {
    let mut shards = Shards::new(3);
    let [local, all] = ["LOCALONLY", ""]
        .map(|it| shards.ask(&format!("FT.SEARCH s * SORTBY n NOCONTENT LIMIT 0 900 {it}")));
    let own =
        all.lines().filter(|it| it.starts_with('k') && key_slot(it.as_bytes()).0.is_multiple_of(3));
    assert!(local.len() > 1000 && local.lines().filter(|it| it.starts_with('k')).eq(own));
}
