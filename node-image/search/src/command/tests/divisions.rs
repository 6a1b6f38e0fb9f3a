//! Seeded tests: a reply does not depend on the shards, and no arguments cause a panic.

use holdfast_types::random::Random;
use holdfast_wire::slot::Slot;

use super::*;

/// Every value is one of a few, so ties are everywhere.
const REQUESTS: &str = r#"
    FT.SEARCH i * LIMIT 7 20
    FT.SEARCH i red SORTBY n DESC WITHSORTKEYS LIMIT 3 30 RETURN 2 n g
    FT.SEARCH i "@n:[2 7]" SORTBY t SCORER BM25STD.NORM WITHSCORES HIGHLIGHT SUMMARIZE LEN 2
    FT.SEARCH i * SCORER HAMMING PAYLOAD g1 WITHSCORES WITHPAYLOADS FILTER n 1 5
    FT.SEARCH i "*=>[KNN 17 @v $q AS d]" PARAMS 2 q a SORTBY n LIMIT 2 10
    FT.SEARCH i "@v:[VECTOR_RANGE 9 $q]=>{$YIELD_DISTANCE_AS: d}" PARAMS 2 q c SORTBY d DESC
    FT.AGGREGATE i * LOAD 1 __key LIMIT 5 9
    FT.AGGREGATE i * LOAD 1 __key APPLY substr(@t,0,2) AS s SORTBY 4 @s DESC @n ASC MAX 40
    FT.AGGREGATE i "blue=>[KNN 9 @v $q AS d]" PARAMS 2 q b LOAD * FILTER @d<2
    FT.AGGREGATE i red ADDSCORES LOAD 1 __key SORTBY 2 @__score DESC
    FT.AGGREGATE i * GROUPBY 1 @g REDUCE STDDEV 1 @n REDUCE QUANTILE 2 @n 0.3 REDUCE TOLIST 1 @t
    FT.AGGREGATE i * GROUPBY 1 @n REDUCE FIRST_VALUE 1 @__key REDUCE RANDOM_SAMPLE 2 @__key 3
    FT.AGGREGATE i * GROUPBY 1 @t REDUCE COLLECT 10 FIELDS 2 @g @__key SORTBY 1 @n LIMIT 1 2
    FT.AGGREGATE i * FILTER exists(@n) APPLY @n*1e15 AS x GROUPBY 0 REDUCE SUM 1 @x AS s APPLY @s%7
    FT.AGGREGATE i * FILTER exists(@g) APPLY split(@g) AS w GROUPBY 1 @w REDUCE MAX 1 @n
    FT.AGGREGATE i red GROUPBY 1 @g REDUCE FIRST_VALUE 1 @__key REDUCE COUNT_DISTINCT 1 @__key
    FT.AGGREGATE i * GROUPBY 1 @g REDUCE FIRST_VALUE 4 @__key BY @n DESC REDUCE AVG 1 @n
    FT.AGGREGATE i * LOAD 1 __key FILTER exists(@g) SORTBY 4 @g ASC @n DESC LIMIT 3 20
    FT.AGGREGATE i * GROUPBY 1 @g REDUCE COUNT 0 REDUCE SUM 1 @n REDUCE QUANTILE 2 @n 0.7
    FT.AGGREGATE i red FILTER exists(@g) APPLY strlen(@g) AS l GROUPBY 1 @l REDUCE COUNT 0
    FT.HYBRID i SEARCH red YIELD_SCORE_AS s VSIM @v $q KNN 2 K 15 LIMIT 0 30 PARAMS 2 q c
    FT.HYBRID i SEARCH hat VSIM @v d RANGE 2 RADIUS 4 FILTER red COMBINE LINEAR 2 WINDOW 7
    FT.TAGVALS i g
    FT.SPELLCHECK i "rad blu hat" DISTANCE 2
    FT.MGET i k1 k77 none k30
"#;

fn server(random: &mut Random, documents: usize) -> Server {
    let mut server = Server::new();
    server.check(
        "
            FT.CREATE i PAYLOAD_FIELD g SCHEMA t TEXT SORTABLE n NUMERIC g TAG
                v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2 => OK
        ",
    );
    for key in 0..documents {
        let mut pick = |all: &'static str| {
            let all: Vec<_> = all.split('|').collect();
            all[random.below(all.len() as u64) as usize]
        };
        let (text, vector) = (pick("red|Red|red hat|blue hat|blue red red"), pick("a|b|c|d|e"));
        let (number, tag) =
            (pick("|n 0.1|n 2|n 2.0|n 3.3|n 7|n -1"), pick("|g g1|g g2|g G2|g ' g2'|g g1,g3"));
        server.say(&format!("HSET k{key} t '{text}' v {vector} {number} {tag}"));
    }
    server
}

fn divide(random: &mut Random) -> Vec<SlotSet> {
    let count = 2 + random.below(6);
    let mut parts = vec![SlotSet::new(); count as usize];
    Slot::all().for_each(|slot| _ = parts[random.below(count) as usize].insert(slot));
    parts
}

#[test]
fn a_reply_does_not_depend_on_how_the_slots_are_divided() {
    for seed in 0..3 {
        let random = &mut Random::new(seed);
        let mut server = server(random, 120);
        for request in REQUESTS.trim().lines() {
            server.parts = vec![SlotSet::full()];
            let whole = server.say(request);
            assert!(!whole.starts_with('-') && whole.len() > 9, "{request}: {whole}");
            for _ in 0..3 {
                server.parts = divide(random);
                assert_eq!(server.say(request), whole, "seed {seed}: {request}");
            }
        }
    }
}

#[test]
fn shards_that_sort_and_limit_give_the_same_rows() {
    let random = &mut Random::new(7);
    let mut server = server(random, 120);
    server.parts = divide(random);
    for window in
        ["LIMIT 3 5", "SORTBY 1 @n MAX 8", "SORTBY 2 @n DESC MAX 8", "SORTBY 2 @t DESC LIMIT 2 6"]
    {
        let delegated = server.say(&format!("FT.AGGREGATE i * LOAD 1 __key {window}"));
        assert!(server.rows_sent <= 8 * server.parts.len(), "{window}");
        assert_eq!(
            server.say(&format!("FT.AGGREGATE i * LOAD 1 __key FILTER 1 {window}")),
            delegated
        );
        assert!(server.rows_sent <= 8 * server.parts.len(), "{window}");
    }
}

#[test]
fn shards_that_begin_the_pipeline_give_the_reply_of_those_that_do_not() {
    let random = &mut Random::new(3);
    let mut server = server(random, 600);
    server.parts = divide(random);
    // Those that do not draw another sample.
    for request in REQUESTS.trim().lines().filter(|it| !it.contains("RANDOM_SAMPLE")) {
        let [plain, folded] = [false, true].map(|streams| {
            server.settings.streams = streams;
            server.say(request)
        });
        assert_eq!(folded, plain, "{request}");
    }
    server.say("FT.AGGREGATE i * GROUPBY 1 @g REDUCE COUNT 0 REDUCE STDDEV 1 @n");
    assert!(server.rows_sent <= 6 * server.parts.len());
}

#[test]
fn the_pages_of_a_cursor_make_the_whole_reply_and_it_keeps_few_rows() {
    let random = &mut Random::new(5);
    let mut server = server(random, 200);
    for steps in ["", "FILTER exists(@n) APPLY @n+1", "APPLY upper(@t)", "FILTER @__key=='k199'"] {
        let request =
            format!("FT.AGGREGATE i red LOAD 1 __key \"{}\"", steps.replace(' ', "\" \""));
        let request = request.trim_end_matches("\"\"");
        let whole = server.say(request);
        let (total, rows) = whole[1..whole.len() - 1].split_once(' ').unwrap_or(("0", ""));
        let (mut pages, mut next) = (Vec::new(), format!("{request} WITHCURSOR COUNT 3"));
        while !next.ends_with(" 0") {
            server.parts = divide(random);
            let reply = server.say(&next);
            assert!(server.rows_sent <= 9 * 7 && server.cursors.heap_bytes() < 16_000, "{steps}");
            let (page, id) =
                reply.strip_prefix(&format!("[[{total}")).unwrap().rsplit_once("] ").unwrap();
            pages.push(page.to_owned());
            next = format!("FT.CURSOR READ i {}", id.trim_end_matches(']'));
        }
        assert_eq!(pages.concat().trim(), rows, "{steps}");
        assert_eq!(pages.len(), total.parse::<usize>().unwrap().div_ceil(3).max(1), "{steps}");
    }
}

#[test]
fn a_batch_visits_a_bounded_number_of_keys_that_do_not_match() {
    let mut server = Server::new();
    server.check("FT.CREATE i SCHEMA n NUMERIC => OK");
    (0..500)
        .for_each(|n| drop(server.say(&format!("HSET k{n} n {}", u8::from(n < 9 || n == 499)))));
    server.check(
        "
            FT.AGGREGATE i @n==1 WITHCURSOR COUNT 8 => [[10 [] [] [] [] [] [] [] []] 1]
            FT.CURSOR READ i 1 COUNT 2 => [[10 [] []] 0]
        ",
    );
    assert_eq!(server.reads, 1 + 490 / (3 * 16 + 1) + 1);
}

#[test]
fn a_deviation_is_precise_beside_a_large_mean() {
    let mut server = Server::new();
    server.check("FT.CREATE i SCHEMA n NUMERIC => OK");
    (0..3).for_each(|n| drop(server.say(&format!("HSET k{n} n 100000000000000{n}"))));
    server.check("FT.AGGREGATE i * GROUPBY 0 REDUCE STDDEV 1 @n AS d => [1 [d 1]]");
}

#[test]
fn changed_arguments_give_one_reply_or_an_error() {
    let random = &mut Random::new(1);
    let mut server = server(random, 6);
    let split = |text: &str| request::split_words(text.trim().as_bytes()).unwrap();
    let requests: Vec<_> = REQUESTS.trim().lines().map(split).collect();
    let extremes =
        r#"0 -1 1e308 nan "" "\xff" 9223372036854775807 18446744073709551615 WITHCURSOR"#;
    let mut pool = requests.concat();
    (0..8).for_each(|_| pool.extend(split(extremes)));
    pool.extend(COMMANDS.iter().filter(|it| !it.is_write).map(|it| it.name.into()));
    let mut below = |len: usize| random.below(len as u64) as usize;
    let mut answered = 0;
    for _ in 0..5000 {
        let mut args: Vec<_> = requests[below(requests.len())].iter().map(Vec::as_slice).collect();
        let at = below(args.len());
        match below(4) {
            0 => args.truncate(at),
            1 => args.insert(at, &pool[below(pool.len())]),
            _ => args[at] = &pool[below(pool.len())],
        }
        if let Ok(reply) = server.run(&args) {
            assert_eq!(value::Parser::default().next(&reply).unwrap().unwrap().1, reply.len());
            answered += 1;
        }
    }
    assert!(answered > 500, "only {answered} requests were valid");
}
