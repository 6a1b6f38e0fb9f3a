//! The replies of FT.SEARCH, FT.AGGREGATE and FT.HYBRID.

use super::*;

#[test]
fn a_search_returns_the_parts_and_the_page_that_it_names() {
    Server::with_products().check(
        r#"
            FT.SEARCH i red NOCONTENT => [2 p2 p1]
            FT.SEARCH i * RETURN 0 LIMIT 2 5 SORTBY price DESC => [4 p1 p10]
            FT.SEARCH i * LIMIT 0 0 => [4]
            FT.SEARCH i * LIMIT 9 1 => [4]
            FT.SEARCH i * FILTER price 0 (20 RETURN 5 price __key AS k none
                => [1 p1 [price 10.50 k p1]]
            FT.SEARCH i hat WITHSORTKEYS WITHPAYLOADS WITHSCORES SCORER DOCSCORE SORTBY name
                RETURN 1 name => [1 p10 1 nil $hat [name hat]]
            FT.SEARCH i * INKEYS 1 p1 WITHPAYLOADS SORTBY price WITHSORTKEYS NOCONTENT
                => [1 p1 aa #10.5]
            FT.SEARCH i "*=>[KNN 2 @v $q AS d]" PARAMS 2 q "\x05" SORTBY d DESC RETURN 1 d
                => [2 p2 [d 9] p3 [d 1]]
            FT.SEARCH i "hat=>[KNN 2 @v $q]" PARAMS 2 q "\x05" RETURN 2 __v_score name
                => [1 p10 [__v_score 9 name hat]]
            FT.SEARCH i blue RETURN 1 name HIGHLIGHT TAGS < > => [1 p3 [name <blue> shoes]]
            FT.SEARCH i * SCORER HAMMING PAYLOAD ab WITHSCORES NOCONTENT LIMIT 0 1 => [4 p2 1]
            FT.SEARCH i red SCORER BM25STD.NORM WITHSCORES NOCONTENT LIMIT 0 1 => [2 p2 1]
            FT.TAGVALS i color => [blue new red]
            FT.TAGVALS i name => -Not a tag field
            FT.EXPLAINCLI i hat VERBATIM => [hat ]
        "#,
    );
}

#[test]
fn whole_documents_have_each_field_once() {
    let mut server = Server::new();
    server.check(
        "
            FT.CREATE i SCHEMA n NUMERIC => OK
            HSET a t x n 1.0 => OK
            FT.SEARCH i * SORTBY n => [1 a [n 1.0 t x]]
            FT.AGGREGATE i * LOAD * APPLY @n+1 AS n FILTER @t => [1 [n 2 t x]]
            FT.MGET i b a => [nil [t x n 1.0]]
            FT.GET i b => nil
        ",
    );
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    Server::with_products().check(
        "
            FT.SEARCH i * WITHSCORES EXPLAINSCORE => -`EXPLAINSCORE`
            FT.SEARCH i * SCORER mine => -No such scorer mine
            FT.SEARCH i * FORMAT EXPAND => -`EXPAND` is not supported
            FT.SEARCH i * SORTBY note => -Property `note` not loaded nor in schema
            FT.SEARCH i * LIMIT 5 0 => -must be 0
            FT.SEARCH i * LIMIT 999 2 => -maximum of 1000
            FT.SEARCH i * RETURN 9223372036854775807 a => -Bad arguments for RETURN
            FT.SEARCH i * PARAMS 4 a 1 a 2 => -Duplicate parameter `a`
            FT.SEARCH i * TIMEOUT soon => -Bad arguments for TIMEOUT
            FT.AGGREGATE i * GROUPBY 0 REDUCE MEDIAN 1 @price => -No such reducer: MEDIAN
            FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 0 => -Bad arguments for SUM
            FT.AGGREGATE i * GROUPBY 1 @color FILTER @price => -Property `price` not loaded
            FT.AGGREGATE i * GROUPBY 1 @color LOAD 1 @price => -LOAD cannot be applied
            FT.AGGREGATE i * FILTER @price>0 => -consider using EXISTS
            FT.PROFILE i AGGREGATE QUERY * WITHCURSOR => -does not support WITHCURSOR
            FT.SEARCH i => -wrong number of arguments
        ",
    );
}

#[test]
fn a_pipeline_runs_its_steps_in_turn() {
    Server::with_products().check(
        r#"
            FT.AGGREGATE i shoes LOAD 4 @__key price AS p => [2 [__key p1 p 10.5] [__key p3 p 20]]
            FT.AGGREGATE i * SORTBY 1 @name MAX 2 => [4 [name blue shoes] [name hat]]
            FT.AGGREGATE i * LIMIT 1 2 SORTBY 2 @price DESC => [4 [price 20] [price 10.5]]
            FT.AGGREGATE i * FILTER "exists(@price) && @price > $p" APPLY @price/8 PARAMS 2 p 25
                => [1 [price 30 @price/8 3.75]]
            FT.AGGREGATE i @color:{red} APPLY split(@color) AS c GROUPBY 1 @c REDUCE COUNT 0
                => [2 [c new __generated_aliascount 1] [c red __generated_aliascount 2]]
            FT.AGGREGATE i * GROUPBY 1 @color REDUCE SUM 1 @price AS s SORTBY 2 @s ASC LIMIT 2 2
                => [4 [color red,new s 30] [color nil s nan]]
            FT.AGGREGATE i "*=>[KNN 2 @v $q AS d]" PARAMS 2 q "\x07" APPLY sqrt(@d) AS r
                => [2 [d 1 r 1] [d 9 r 3]]
            FT.AGGREGATE i * GROUPBY 1 @color REDUCE AVG 1 @price AS a SORTBY 2 @a DESC MAX 1
                => [4 [color red,new a 30]]
            FT.AGGREGATE i hat ADDSCORES SCORER DOCSCORE => [1 [__score 1]]
            FT.AGGREGATE i none GROUPBY 0 REDUCE COUNT 0 => [0]
        "#,
    );
}

#[test]
fn reducers_give_what_redis_gives() {
    let mut server = Server::with_products();
    for (reducer, of_all, of_none) in [
        ("COUNT 0", "4", "1"),
        ("COUNT_DISTINCT 1 @price", "3", "0"),
        ("COUNT_DISTINCTISH 1 @color", "3", "0"),
        ("SUM 1 @price", "60.5", "nan"),
        ("AVG 1 price", "20.1666666667", "nan"),
        ("MIN 1 @price", "10.5", "inf"),
        ("MAX 1 @price", "30", "-inf"),
        ("STDDEV 1 @price", "9.75106831754", "0"),
        ("QUANTILE 2 @price 0.5", "20", "nan"),
        ("TOLIST 1 @price", "[10.5 20 30]", "[]"),
        ("FIRST_VALUE 4 @color BY @price DESC", "red,new", "nil"),
        (
            "COLLECT 10 FIELDS 1 @price SORTBY 2 @price DESC LIMIT 0 2",
            "[[price 30] [price 20]]",
            "[[]]",
        ),
    ] {
        for (query, expected) in [("*", of_all), ("hat", of_none)] {
            let reply =
                server.say(&format!("FT.AGGREGATE i {query} GROUPBY 0 REDUCE {reducer} AS r"));
            assert_eq!(reply, format!("[1 [r {expected}]]"), "{reducer}");
        }
    }
    server.check(
        "
            FT.AGGREGATE i red GROUPBY 0 REDUCE FIRST_VALUE 1 @price AS r => [1 [r 30]]
            FT.AGGREGATE i * GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @price 2 AS r GROUPBY 1 @r
                GROUPBY 0 REDUCE COUNT 0 AS n => [1 [n 2]]
        ",
    );
}

#[test]
fn a_pipeline_is_bounded_in_rows_steps_and_memory() {
    let mut server = Server::with_products();
    let request = |items: &str| {
        let steps = "APPLY @l AS a APPLY @l AS b APPLY @l AS c GROUPBY 4 @l @a @b @c";
        format!(r#"FT.AGGREGATE i * APPLY "split('{items}')" AS l {steps}"#)
    };
    assert_eq!(server.say(&request(&"x,".repeat(1000))), "[1 [l x a x b x c x]]");
    let distinct = request(&(0..1000).map(|item| format!("{item},")).collect::<Vec<_>>().concat());
    assert!(server.say(&distinct).contains("256 MiB"));
    server.bytes_max = 99 << 20;
    assert!(server.say(&distinct).contains("99 MiB"));
    let doubling = r#" APPLY "format('%s%s', @name, @name)" AS name"#;
    assert!(server.say(&format!("FT.AGGREGATE i hat{}", doubling.repeat(60))).contains("16 MiB"));
    assert!(
        server.say(&format!("FT.AGGREGATE i *{}", " FILTER 1".repeat(300))).contains("256 steps")
    );
    server.settings.results_max = 3;
    server.check(
        "
            FT.AGGREGATE i * LOAD 1 @price => -matches 4 documents
            FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS n => [1 [n 4]]
            FT.AGGREGATE i * FILTER exists(@price) => [3 [price 10.5] [price 30] [price 20]]
            FT.AGGREGATE i * SORTBY 1 @price MAX 1 => [4 [price 10.5]]
            FT.AGGREGATE i shoes LIMIT 0 9223372036854775807 => [2 [] []]
        ",
    );
}

#[test]
fn a_cursor_keeps_its_rows_until_it_ends_or_idles() {
    let mut server = Server::with_products();
    server.check(
        "
            FT.CREATE j SCHEMA t TEXT => OK
            FT.AGGREGATE i * LOAD 1 __key WITHCURSOR COUNT 1 => [[4 [__key p1]] 1]
            HSET p4 name new => OK
            FT.CURSOR READ j 1 => -Cursor not found
            FT.CURSOR READ i 1 COUNT 2 => [[4 [__key p2] [__key p3]] 1]
            FT.CURSOR READ i 1 => [[4 [__key p10]] 0]
            FT.CURSOR DEL i 1 => -Cursor does not exist
            FT.AGGREGATE i hat WITHCURSOR => [[1 []] 0]
            FT.AGGREGATE i * WITHCURSOR COUNT 1 MAXIDLE 10.0 => [[5 []] 3]
            FT.AGGREGATE i * WITHCURSOR COUNT 1 => [[5 []] 4]
        ",
    );
    server.now_ms += 11;
    server.cursors.expire(server.now_ms);
    assert!(server.cursors.len() == 1 && server.cursors.heap_bytes() > 0);
    server.check("FT.CURSOR READ i 3 => -Cursor not found\nFT.CURSOR DEL i 4 => OK");
    assert_eq!(server.cursors.heap_bytes(), 0);
    let open = |_| server.say("FT.AGGREGATE i shoes WITHCURSOR COUNT 1");
    assert_eq!((0..2000).map(open).take_while(|it| !it.contains("1024 cursors")).count(), 1024);
}

#[test]
fn a_hybrid_query_fuses_both_rankings() {
    let mut server = Server::with_products();
    for (clauses, expected) in [
        (
            "KNN 2 K 1 COMBINE RRF 2 CONSTANT 1",
            "3 results [[__score 0.5 __key p2] [__score 0.5 __key p3] \
             [__score 0.333333333333 __key p1]]",
        ),
        ("COMBINE RRF 4 CONSTANT 0 WINDOW 2 LIMIT 0 1", "3 results [[__score 1.5 __key p2]]"),
        (
            "RANGE 2 RADIUS 9 FILTER @color:{red} YIELD_SCORE_AS s \
             COMBINE LINEAR 6 ALPHA 0 BETA 2 YIELD_SCORE_AS c LOAD 1 @price",
            "2 results [[s 0.2 c 0.4 price 30] [s 0.1 c 0.2 price 10.5]]",
        ),
        ("FILTER 3 hat POLICY ADHOC GROUPBY 0 REDUCE COUNT 0 AS n", "1 results [[n 3]]"),
    ] {
        let reply = server
            .say(&format!(r#"FT.HYBRID i SEARCH red VSIM @v $q {clauses} PARAMS 2 q "\x04""#));
        assert_eq!(reply, format!("[total_results {expected} warnings [] execution_time 5]"));
    }
    server.check(
        r#"
            FT.HYBRID i SEARCH hat VSIM @v a FILTER "red) | (hat" => -Syntax error
            FT.HYBRID i SEARCH hat VSIM @name a => -`name` is none
            FT.HYBRID i SEARCH hat VSIM @v $q => -Parameter not found `q`
            FT.HYBRID i SEARCH hat VSIM @v "\x01" KNN 2 K 1 LOAD 1 __key WITHCURSOR
                => [SEARCH 1 VSIM 4503599627370497]
            FT.CURSOR READ i 1 => [[1 [__key p10]] 0]
            FT.CURSOR READ i 4503599627370497 => [[1 [__key p1]] 0]
            FT.CREATE j SCHEMA v-1 VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2 => OK
            FT.HYBRID j SEARCH none VSIM @v-1 "\x08" KNN 4 K 1 EF_RUNTIME 9 LOAD 1 __key
                => [total_results 1 results [[__key p10]] warnings [] execution_time 5]
        "#,
    );
}

#[test]
fn replies_have_the_shapes_of_resp3() {
    let mut server = Server::with_products();
    server.check(
        "
            FT.PROFILE i SEARCH LIMITED QUERY hat NOCONTENT => [[1 p10] [Shards [[Matches 1 Rows
                sent 1]] Coordinator [Total Coordinator time 5 Time waiting for shards 5]]]
        ",
    );
    server.settings.protocol = Protocol::Resp3;
    server.check(
        "
            FT.SEARCH i hat WITHSCORES SCORER DOCSCORE RETURN 1 name => {attributes: [] format:
                STRING results: [{id: p10 score: 1.0 extra_attributes: {name: hat} values: []}]
                total_results: 1 warning: []}
            FT.AGGREGATE i hat LOAD 1 name WITHCURSOR => [{attributes: [] format: STRING results:
                [{extra_attributes: {name: hat} values: []}] total_results: 1 warning: []} 0]
            FT.SPELLCHECK i hot => {results: {hot: [{hat: 0.25}]}}
        ",
    );
    assert!(server.say("FT.PROFILE i AGGREGATE QUERY *").starts_with("{Results: {attributes"));
}

#[test]
fn json_gives_the_first_match_or_in_dialect_3_all() {
    let mut server = Server::new();
    server.check(
        r#"
            FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.t[*] AS t TAG $.s AS s TEXT => OK
            JSON.SET a $ '{"n":10,"t":["x","y"],"s":"foo"}' => OK
            JSON.SET b $ '{"n":9,"t":["y"]}' => OK
            FT.SEARCH i * SORTBY n LIMIT 0 1 => [2 b [n 9 $ {n:9,t:[y]}]]
            FT.SEARCH i foo RETURN 4 t $.t AS all => [1 a [t x all [x,y]]]
            FT.SEARCH i foo RETURN 2 t n DIALECT 3 => [1 a [t [x,y] n [10]]]
            FT.AGGREGATE i * LOAD 3 $.n AS m SORTBY 1 @m => [2 [m 9] [m 10]]
            FT.AGGREGATE i foo LOAD 1 t DIALECT 3 => [1 [t [x,y]]]
            FT.AGGREGATE i foo LOAD 1 t SORTBY 2 @n ASC DIALECT 3 => [1 [t [x,y] n 10]]
            FT.SEARCH i foo HIGHLIGHT => -need RETURN
            FT.SEARCH i foo HIGHLIGHT RETURN 1 s => [1 a [s <b>foo</b>]]
            FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS sum DIALECT 3 => [1 [sum 19]]
        "#,
    );
    assert!(server.say("FT.EXPLAIN i foo").starts_with("UNION {\n  foo\n"));
}

#[test]
fn values_with_the_same_tag_stay_different_groups() {
    let (mut server, long) = (Server::new(), "x".repeat(31));
    server.check("FT.CREATE h SCHEMA g TAG => OK\nFT.CREATE j ON JSON SCHEMA $.g AS g TAG => OK");
    let texts = ["ab", "ab", "Ab", "aB", "ab,AB", "äb", "Äb", &(long.clone() + "a"), &(long + "A")];
    for (key, text) in texts.iter().enumerate() {
        server.say(&format!("HSET h{key} g {text}"));
    }
    for (key, json) in
        [r#""a""#, r#""a""#, r#"["a"]"#, r#"["a",null]"#, "true", r#""true""#].iter().enumerate()
    {
        server.say(&format!(r#"JSON.SET j{key} $ '{{"g":{json}}}'"#));
    }
    for (index, groups) in [("h", 8), ("j", 5)] {
        let request = format!("FT.AGGREGATE {index} * GROUPBY 1 @g REDUCE COUNT 0 AS n");
        let reply = server.say(&format!("{request} SORTBY 2 @n DESC MAX 1"));
        assert!(
            reply.starts_with(&format!("[{groups} [g a")) && reply.ends_with("n 2]]"),
            "{reply}"
        );
    }
}

#[test]
fn a_late_join_fails_only_if_it_is_long() {
    let mut server = Server::with_products();
    server.check("FT.AGGREGATE i hat TIMEOUT 4 => [1 []]");
    server.tick_ms = 15.0;
    server.check("FT.AGGREGATE i * TIMEOUT 4 => -SEARCH_TIMEOUT Timeout limit was reached");
}

#[test]
fn a_loaded_number_keeps_its_digits() {
    Server::new().check(
        r#"
            FT.CREATE i SCHEMA n NUMERIC id NUMERIC => OK
            HSET a n 1700000000.123456 id 9007199254740993 => OK
            FT.AGGREGATE i * LOAD 2 n id => [1 [n 1700000000.123456 id 9007199254740993]]
            FT.AGGREGATE i * LOAD 1 n FILTER @n>1 SORTBY 1 @n => [1 [n 1700000000.123456]]
            FT.AGGREGATE i * FILTER @id>1 SORTBY 1 @id => [1 [id 9007199254740993]]
            FT.AGGREGATE i * GROUPBY 1 @n => [1 [n 1700000000.123456]]
            FT.AGGREGATE i * LOAD 1 n APPLY @n+1 AS n => [1 [n 1700000001.12]]
            FT.CREATE j ON JSON SCHEMA $.n AS n NUMERIC => OK
            JSON.SET b $ '{"n":0.1234567890123456,"id":9007199254740993}' => OK
            FT.AGGREGATE j * LOAD 2 n $.id => [1 [n 0.1234567890123456 $.id 9007199254740993]]
        "#,
    );
}

#[test]
fn a_long_integer_keeps_its_digits_after_load_all_and_no_hidden_field_is_shown() {
    let mut server = Server::new();
    server.check("FT.CREATE i SCHEMA n NUMERIC => OK\nHSET a n 9007199254740993 => OK");
    for streams in [true, false] {
        server.settings.streams = streams;
        server.check("FT.AGGREGATE i * LOAD * FILTER @n>1 => [1 [n 9007199254740993]]");
    }
}
