//! The memory of aggregations and their cursors, with the smallest share for rows: 16 MB.

use holdfast_wire::resp::request::encode;

use crate::harness::{Client, Node, info, text};

const MB: u64 = 1 << 20;

/// Documents with a number, one of three tags, and a text of this length.
fn indexed(documents: usize, text_bytes: usize) -> (Node, Client) {
    let node = Node::start(&["--maxmemory", "128mb", "--search-timeout", "0"]);
    let (mut client, filler) = (node.client(), "x".repeat(text_bytes));
    assert_eq!(client.ask("FT.CREATE i SCHEMA n NUMERIC g TAG"), "OK");
    for first in (0..documents).step_by(100) {
        let requests = (first..first + 100).flat_map(|n| {
            let [key, number, tag] = [format!("k{n}"), n.to_string(), (n % 3).to_string()];
            encode(&["HSET", &key, "n", &number, "g", &tag, "t", &filler])
        });
        client.send_raw(&requests.collect::<Vec<_>>());
        (0..100).for_each(|_| assert_eq!(client.receive().as_integer(), Some(3)));
    }
    (node, client)
}

fn peak_bytes(node: &Node) -> u64 {
    node.status("VmHWM") * 1024
}

/// The replies to a command that this many clients send at once.
fn ask_together(node: &Node, clients: usize, line: &str) -> Vec<String> {
    let mut clients: Vec<_> = (0..clients).map(|_| node.client()).collect();
    let args: Vec<_> = line.split(' ').collect();
    clients.iter_mut().for_each(|client| client.send(&args));
    clients.iter_mut().map(|client| text(&client.receive())).collect()
}

#[test]
fn groups_sorted_rows_and_pages_take_no_memory_for_the_other_documents() {
    let (node, mut client) = indexed(6000, 4000);
    let peak = peak_bytes(&node);
    let lengths = "FT.AGGREGATE i * LOAD 1 @t APPLY strlen(@t) AS len";
    for (steps, expected) in [
        ("GROUPBY 1 @g REDUCE SUM 1 @len AS s LIMIT 2 1", "[3 [g 2 s 8000000]]"),
        ("APPLY 0 AS t SORTBY 4 @g DESC @n ASC MAX 1", "[6000 [t 0 g 2 n 2 len 4000]]"),
        ("APPLY 0 AS t FILTER @n==7", "[1 [t 0 n 7 len 4000]]"),
    ] {
        assert_eq!(ask_together(&node, 8, &format!("{lengths} {steps}")), [expected; 8]);
    }
    let (mut pages, mut next) = (0, "FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 50".to_owned());
    while !next.ends_with(" 0") {
        let page = client.ask(&next);
        assert_eq!(page.matches("[t x").count(), 50);
        assert!(info(&mut client, "search_used_memory_cursors").parse::<u64>().unwrap() < MB / 2);
        next = format!("FT.CURSOR READ i {}", page.rsplit(' ').next().unwrap().replace(']', ""));
        pages += 1;
    }
    assert_eq!(pages, 120);
    let grown = peak_bytes(&node) - peak;
    assert!(grown < 12 * MB, "{grown} bytes, where the texts take 24 MB");
    assert!(client.ask("FT.AGGREGATE i * LOAD 1 @t").starts_with("-ERR The rows of this query"));
}

#[test]
fn queries_that_fit_one_at_a_time_take_turns() {
    let (node, _client) = indexed(2500, 4000);
    let before = peak_bytes(&node);
    let line = "FT.AGGREGATE i * LOAD 1 @t SORTBY 2 @g @n MAX 2500 GROUPBY 0 REDUCE COUNT 0 AS n";
    assert_eq!(ask_together(&node, 12, line), ["[1 [n 2500]]"; 12]);
    let grown = peak_bytes(&node) - before;
    assert!(grown < 40 * MB, "{grown} bytes, where one query has 10 MB of rows");
}

/// Each begins on the command thread, and must hold no memory while it waits for a coordinator.
#[test]
fn more_large_searches_than_coordinators_all_finish() {
    let (node, _client) = indexed(100, 60_000);
    for reply in ask_together(&node, 48, "FT.SEARCH i * RETURN 1 t LIMIT 0 80 TIMEOUT 20000") {
        assert!(reply.starts_with("[100 k0 [t x"), "{reply:.100}");
    }
}

#[test]
fn a_cursor_does_not_follow_an_alias_whose_permissions_are_those_of_another_index() {
    let (_node, mut client) = indexed(1100, 1);
    assert_eq!(client.ask("FT.ALIASADD a i"), "OK");
    let page = client.ask("FT.AGGREGATE a * LOAD 1 @n WITHCURSOR COUNT 1");
    let id = page.rsplit(' ').next().unwrap().replace(']', "");
    assert!(client.ask(&format!("FT.CURSOR READ a {id}")).starts_with("[[1100 [n 1]]"));
    assert_eq!(client.ask("FT.CREATE j PREFIX 1 other SCHEMA n NUMERIC"), "OK");
    assert_eq!(client.ask("FT.ALIASUPDATE a j"), "OK");
    let replies = [(); 2].map(|()| client.ask(&format!("FT.CURSOR READ a {id}")));
    assert!(replies[1].starts_with("-ERR The alias now names another index"), "{replies:?}");
    assert!(client.ask(&format!("FT.CURSOR READ i {id}")).starts_with("[[1100 [n 3]]"));
}
