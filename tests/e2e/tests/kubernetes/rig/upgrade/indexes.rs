//! Search indexes of hashes and of JSON, whose documents are among the samples.

use holdfast_e2e::World;
use holdfast_testkit::Connection;
use holdfast_testkit::content::Content;

use crate::rig::backup::primaries;

const DEFINITIONS: [&str; 2] = [
    "FT.CREATE hashes PREFIX 1 sample:hash: SCHEMA title TEXT kind TAG n NUMERIC",
    "FT.CREATE documents ON JSON PREFIX 1 sample:json: SCHEMA $.n AS n NUMERIC \
     $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
];

/// Each has one correct reply. Scores are left out, because a release may change them.
const QUERIES: [&[&str]; 4] = [
    &["FT.SEARCH", "hashes", "running", "NOCONTENT", "SORTBY", "n", "LIMIT", "0", "100"],
    &["FT.SEARCH", "hashes", "@kind:{even} @n:[12 +inf]", "NOCONTENT", "SORTBY", "n"],
    &["FT.AGGREGATE", "hashes", "*", "GROUPBY", "0", "REDUCE", "SUM", "1", "@n", "AS", "sum"],
    &[
        "FT.SEARCH",
        "documents",
        "*=>[KNN 8 @v $origin]",
        "PARAMS",
        "2",
        "origin",
        "\0\0\0\0\0\0\0\0",
        "NOCONTENT",
        "SORTBY",
        "n",
        "DIALECT",
        "2",
    ],
];

pub(super) fn create(world: &World, cluster: &str) {
    let node = &mut primaries(world, cluster)[0];
    for definition in DEFINITIONS {
        assert_eq!(node.text(definition), "OK");
    }
}

/// Whether the node has these indexes.
pub(super) fn exist(node: &mut Connection) -> bool {
    node.text("FT._LIST").contains("hashes")
}

/// The commands that add a document with the hash tag to each index, and delete an earlier one.
pub(super) fn writes(tag: u32, round: u32) -> Vec<String> {
    let (n, kind) = (10 * round + tag, if tag.is_multiple_of(2) { "even" } else { "odd" });
    let key = |format: &str, round: u32| format!("sample:{format}:{{{tag}}}{round}");
    let (hash, json) = (key("hash", round), key("json", round));
    vec![
        format!("HSET {hash} title runs,{n} kind {kind} n {n}"),
        format!(r#"JSON.SET {json} $ {{"n":{n},"v":[{n}.5,1]}}"#),
        format!("DEL {} {}", key("hash", round / 3), key("json", round / 3)),
    ]
}

/// The replies to the queries. `None` if the connection has ended.
pub(super) fn answers(server: &mut Connection) -> Option<Content> {
    QUERIES.iter().map(|query| Some((query[..3].join(" "), server.call(query).ok()?))).collect()
}

/// Panics unless the replies count the documents that these samples have.
pub(super) fn assert_complete(answers: &Content, samples: &Content) {
    let hashes = samples.keys().filter(|key| key.contains("sample:hash:")).count();
    assert!(answers.values().all(|it| it.starts_with('[') && it != "[0]"), "{answers:?}");
    assert!(answers[&QUERIES[0][..3].join(" ")].starts_with(&format!("[{hashes},")), "{answers:?}");
}
