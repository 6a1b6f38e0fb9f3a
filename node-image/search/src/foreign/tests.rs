//! Tests of the readers, on records and replies that are assembled from the layouts.

use std::convert::Infallible;

use holdfast_store::rdb::{Item, Reader};
use holdfast_store::{HashSeed, Limits};
use holdfast_wire::resp::Value;

use super::*;
use crate::codec::Writer;

/// What the store makes of a record. A field is an integer, a double with a dot, or else a text.
fn aux(name: &str, version: u64, fields: &str) -> Vec<u8> {
    let field = |field: &str| match (field.parse::<i64>(), field.parse::<f64>()) {
        (Ok(number), _) => [&[2, 0x81][..], &number.to_be_bytes()].concat(),
        (_, Ok(number)) => [&[4][..], &number.to_le_bytes()].concat(),
        _ => tagged(format!("{}\0", field.trim_matches('\'')).as_bytes()),
    };
    aux_of(name, version, &fields.split_whitespace().flat_map(field).collect::<Vec<_>>())
}

fn tagged(text: &[u8]) -> Vec<u8> {
    [&[5, 0x80][..], &(text.len() as u32).to_be_bytes(), text].concat()
}

fn aux_of(name: &str, version: u64, fields: &[u8]) -> Vec<u8> {
    let alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let id = name.chars().fold(0, |id, it| id << 6 | alphabet.find(it).unwrap() as u64);
    let id = (id << 10 | version).to_be_bytes();
    let mut reader = Reader::new(Limits::new(HashSeed([0; 16])));
    reader.feed(&[&b"REDIS0011\xf7\x81"[..], &id, b"\x02\x01", fields, b"\0"].concat());
    match reader.next_item() {
        Ok(Some(Item::Aux { key, value })) if key == AUX_MODULE => value,
        other => panic!("{other:?}"),
    }
}

fn of_aux(value: &[u8]) -> Definitions {
    let mut definitions = Definitions::default();
    assert_eq!(definitions.read_aux(AUX_MODULE, value), Ok(true));
    definitions
}

fn replay(definitions: &mut Definitions, line: &str) -> Replayed {
    definitions.replay(0, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).unwrap()
}

fn of_stream(lines: &[&str]) -> Definitions {
    let mut definitions = Definitions::default();
    lines.iter().for_each(|line| _ = replay(&mut definitions, line));
    definitions
}

fn lines(catalog: &Catalog) -> Vec<String> {
    let line = |(key, arguments): (&Key, &Arguments)| {
        format!("{} {}: {}", key.db, shown(&key.name), arguments.join(&b' ').escape_ascii())
    };
    catalog.definitions().map(line).collect()
}

/// The entries, and the notices.
fn combined(shards: &[&Definitions]) -> (Vec<String>, String) {
    let (catalog, notices) = Definitions::combine(shards.iter().copied(), &Catalog::default(), 4);
    (lines(&catalog), notices.join("\n"))
}

#[track_caller]
fn assert_defines(definitions: &Definitions, expected: &[&str]) {
    let (entries, notices) = combined(&[definitions]);
    let advice = if definitions.is_valkey { union::DIALECT } else { "" };
    assert_eq!(
        (entries.iter().map(String::as_str).collect(), &*notices),
        (expected.to_vec(), advice)
    );
}

const PLAIN_RULE: &str = "HASH 1 '' 0 0 0 0 1.0 0";
const PLAIN: &str = "ON HASH PREFIX 1  SCORE 1 LANGUAGE english SCHEMA";

#[test]
fn every_option_of_a_redis_index_is_read() {
    let record = "1 a 394 5  tt 1 t 1 867 0 0 2.5  g 0 8 1 1 7 ;  n 0 2 37 2  l 0 4 0 -1 \
        s 0 32 0 -1 0  HASH 2 p: q: 1 @n>1 1 lf 1 sf 1 pf 0.5 9  2 bar foo  2 kid 1 g2 boy 2 g1 g2 \
        -1000 2 al al2";
    assert_defines(
        &of_aux(&aux("ft_index0", 23, record)),
        &[
            "0 a: ON HASH PREFIX 2 p: q: FILTER @n>1 LANGUAGE_FIELD lf SCORE_FIELD sf \
             PAYLOAD_FIELD pf SCORE 0.5 LANGUAGE german NOFREQS NOOFFSETS NOHL MAXTEXTFIELDS \
             STOPWORDS 2 bar foo SCHEMA t AS tt TEXT WEIGHT 2.5 NOSTEM WITHSUFFIXTRIE INDEXEMPTY \
             INDEXMISSING SORTABLE UNF g TAG SEPARATOR ; CASESENSITIVE SORTABLE n NUMERIC SORTABLE \
             UNF NOINDEX l GEO s GEOSHAPE FLAT",
            "0 al: a",
            "0 al2: a",
            "0 a: g1 boy g2 boy g2 kid",
        ],
    );
    assert_defines(&of_aux(&aux("scdtype00", 1, "1 d 2 y 1.0 x 1.0")), &["0 d: x y"]);
}

#[test]
fn every_encoding_of_a_vector_field_is_read() {
    let hnsw =
        "HNSW 12 TYPE FLOAT16 DIM 4 DISTANCE_METRIC COSINE M 7 EF_CONSTRUCTION 77 EF_RUNTIME 9";
    let tuned = hnsw.replace("12", "14") + " EPSILON 0.5";
    let flat = "FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC IP";
    let vamana = "SVS-VAMANA 14 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2 COMPRESSION LVQ4x8 \
        TRAINING_THRESHOLD 99 GRAPH_MAX_DEGREE 40 CONSTRUCTION_WINDOW_SIZE 250";
    for (version, parameters, expected) in [
        (19, "1 3 4 2 1024 7 77 9", hnsw),
        (20, "24 0 1 3 1 1024 1024", flat),
        (21, "8 1 3 4 2 0 1024 7 77 9", hnsw),
        (23, "8 2 1 0 3 4 2 0 1024 7 77 9", hnsw),
        (24, "24 0 1 3 1 0 1024 1024", flat),
        (25, "24 0 1 3 1 0", flat),
        (25, "8 2 1 0 3 4 2 0 7 77 9 0.5", &tuned),
        (26, "16 2 3 99 0 4 0 0 2052 40 250 0 0 0.0", vamana),
        (27, "8 2 1 0 3 4 2 0 7 77 9 0.5 1", &tuned),
    ] {
        let all = if version >= 24 { "0" } else { "" };
        let record = format!("1 a 83 1 v 0 16 0 -1 {parameters} {PLAIN_RULE} {all} 0 0");
        let expected = format!("0 a: {PLAIN} v VECTOR {expected}");
        assert_defines(&of_aux(&aux("ft_index0", version, &record)), &[&expected]);
    }
    let oldest = aux("ft_index0", 17, &format!("1 a 83 1 n 2 0 -1 {PLAIN_RULE} 0 0"));
    assert_defines(&of_aux(&oldest), &[&format!("0 a: {PLAIN} n NUMERIC")]);
}

#[test]
fn an_index_that_cannot_be_created_or_read_is_named_and_the_others_stay() {
    let good = format!("good 83 1 n 0 2 0 -1 {PLAIN_RULE} 0 0");
    for (bad, why) in [
        (format!("595 1 n 0 2 0 -1 {PLAIN_RULE} 5000 1 al"), "TEMPORARY"),
        (format!("83 1 t 0 1 8 -1 0 1.0 {PLAIN_RULE} 0 0"), "PHONETIC"),
        (format!("83 1 s 0 32 0 -1 1 {PLAIN_RULE} 0 0"), "SPHERICAL"),
        (format!("83 1 x 0 64 0 -1 {PLAIN_RULE} 0 0"), "Invalid field type for field `x`"),
        ("83 1 n 0 2 0 -1 HASH 1 '' 0 0 0 0 1.0 4 0 0".to_owned(), "`chinese` is not supported"),
        ("83 1 n 0 2 0 -1 0.5".to_owned(), "(version 23) cannot be read"),
        ("83 9223372036854775807".to_owned(), "cannot be read"),
    ] {
        let value = aux("ft_index0", 23, &format!("2 {good} bad {bad}"));
        let catalog = Catalog::from_aux(AUX_MODULE, &value).unwrap().unwrap();
        assert_eq!(lines(&catalog), [format!("0 good: {PLAIN} n NUMERIC")]);
        let notices = Catalog::aux_notices(AUX_MODULE, &value);
        assert!(matches!(&notices[..], [it] if it.contains("`bad`") && it.contains(why)), "{why}");
    }
    let (entries, notices) = combined(&[&of_aux(&aux("ft_index0", 16, &format!("1 {good}")))]);
    assert!(entries.is_empty() && notices.contains("'ft_index0'"), "{notices}");
}

/// A protocol buffer of integers, and then of strings.
fn message(numbers: &[(u64, u64)], strings: &[(u64, &[u8])]) -> Vec<u8> {
    let mut out = Writer::default();
    numbers.iter().for_each(|(tag, it)| [tag << 3, *it].into_iter().for_each(|it| out.number(it)));
    for (tag, bytes) in strings {
        out.number(tag << 3 | 2);
        out.bytes(bytes);
    }
    out.0
}

fn valkey_record(db: u64, punctuation: &str) -> Vec<u8> {
    let attribute = |name: &str, kind, options: &[u8]| {
        let (path, index) = (format!("$.{name}"), message(&[], &[(kind, options)]));
        message(&[], &[(1, name.as_bytes()), (2, path.as_bytes()), (3, &index)])
    };
    let graph = message(&[(1, 16), (2, 200), (3, 10)], &[]);
    let vector = attribute("v", 1, &message(&[(1, 4), (3, 3), (4, 1)], &[(6, &graph)]));
    let tag = attribute("g", 3, &message(&[(2, 1)], &[(1, b"|")]));
    let (number, text) = (attribute("n", 2, &[]), attribute("t", 4, &message(&[(2, 1)], &[])));
    let strings: [(u64, &[u8]); 8] = [
        (1, b"idx"),
        (2, b"doc:"),
        (6, &vector),
        (6, &tag),
        (6, &number),
        (6, &text),
        (9, punctuation.as_bytes()),
        (11, b"the"),
    ];
    let schema = message(&[(3, 2), (4, 1), (8, db), (12, 4)], &strings);
    let texts = [
        message(&[(1, 1), (2, 1)], &[(3, &schema)]),
        message(&[(1, 1)], &[(2, &vector)]),
        message(&[], &[(1, b"a chunk of a graph")]),
        Vec::new(),
        message(&[(1, 2)], &[(4, &[])]),
    ];
    let texts: Vec<_> = texts.iter().flat_map(|text| tagged(text)).collect();
    aux_of("Vk-Search", 1, &[b"\x02\x01\x02\x02", &texts[..]].concat())
}

const PUNCTUATION: &str = r#",.<>{}[]"':;!@#$%^&*()-+=~/\|?"#;

#[test]
fn a_valkey_index_is_read_with_its_database() {
    assert_defines(
        &of_aux(&valkey_record(3, PUNCTUATION)),
        &["3 idx: ON JSON PREFIX 1 doc: LANGUAGE english STOPWORDS 1 the SCHEMA $.v AS v VECTOR \
           HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME \
           10 $.g AS g TAG SEPARATOR | CASESENSITIVE $.n AS n NUMERIC $.t AS t TEXT NOSTEM"],
    );
    for (db, punctuation, why) in [(4, PUNCTUATION, "spec.databases above 4"), (0, ",", "PUNCT")] {
        let (entries, notices) = combined(&[&of_aux(&valkey_record(db, punctuation))]);
        assert!(entries.is_empty() && notices.contains("`idx`") && notices.contains(why), "{why}");
        assert!(notices.contains("search-default-dialect"));
    }
}

#[test]
fn no_damage_to_a_record_is_an_error() {
    let redis =
        aux("ft_index0", 25, &format!("1 a 83 1 v 0 16 0 -1 24 0 1 3 1 0 {PLAIN_RULE} 0 0 0"));
    for record in [redis, valkey_record(0, PUNCTUATION)] {
        for (at, byte) in (0..record.len()).flat_map(|at| [(at, 0), (at, 2), (at, 0xff)]) {
            let mut damaged = record.clone();
            damaged.splice(at..=at, [byte]);
            assert!(Catalog::from_aux(AUX_MODULE, &damaged).is_none_or(|catalog| catalog.is_ok()));
        }
    }
}

#[test]
fn a_stream_changes_the_definitions() {
    let mut shard = of_stream(&[
        "_FT._CREATEIFNX a SCHEMA n NUMERIC",
        "FT._CREATEIFNX b SCHEMA n NUMERIC",
        "FT._ALTERIFNX a SCHEMA ADD g TAG",
        "FT._ALIASADDIFNX x b",
        "_FT.ALIASUPDATE y a",
        "FT.SYNUPDATE a g boy",
        "FT.DICTADD d z",
        "FT._DROPINDEXIFX b _FORCEKEEPDOCS",
    ]);
    assert_defines(&shard, &["0 a: SCHEMA n NUMERIC g TAG", "0 y: a", "0 a: g boy", "0 d: z"]);
    for (line, expected) in [
        ("FT.SUGADD key a 1", Replayed::Unrelated),
        ("HSET ft.x a b", Replayed::Unrelated),
        ("FT._DROPINDEXIFX a DD", Replayed::DeletesKeys),
        ("FT.INTERNAL_UPDATE a b c", Replayed::Uncertain),
        ("FT._ALTERIFNX a SCHEMA ADD t TEXT PHONETIC dm:en", Replayed::Uncertain),
    ] {
        assert_eq!(replay(&mut shard, line), expected, "{line}");
    }
    let (entries, notices) = combined(&[&shard]);
    assert!(entries == ["0 d: z"] && notices.contains("`a` (PHONETIC"), "{notices}");
    shard.flush(Some(0));
    assert_defines(&shard, &["0 d: z"]);
}

#[test]
fn shards_give_their_union_and_a_conflict_is_reported() {
    let create = |name, fields| format!("FT._CREATEIFNX {name} SCHEMA {fields}");
    let mut left = of_stream(&[&create("a", "n NUMERIC g TAG"), "FT.SYNUPDATE a g boy"]);
    let mut right = of_stream(&[&create("a", "g TAG n NUMERIC"), "FT.SYNUPDATE a g kid"]);
    replay(&mut right, &create("b", "n NUMERIC"));
    let expected = ["0 a: SCHEMA n NUMERIC g TAG", "0 b: SCHEMA n NUMERIC", "0 a: g boy g kid"];
    assert_eq!(combined(&[&left, &right]), (expected.map(String::from).into(), String::new()));

    replay(&mut right, "FT._ALTERIFNX a SCHEMA ADD l GEO");
    replay(&mut left, "FT.ALIASUPDATE x a");
    replay(&mut right, "FT.ALIASUPDATE x b");
    let (entries, notices) = combined(&[&left, &right]);
    assert!(entries.contains(&"0 a: SCHEMA g TAG n NUMERIC l GEO".into()), "{entries:?}");
    assert!(notices.contains("index `a` differently") && notices.contains("alias `x`"));

    let older = Definitions::combine([&right], &Catalog::default(), 1).0;
    right.flush(None);
    assert_eq!(combined(&[&left, &right]), combined(&[&left]));
    let kept = lines(&Definitions::combine([&left], &older, 1).0);
    assert_eq!(kept.get(..2).unwrap(), expected.get(..2).unwrap());
}

/// Brackets enclose lists.
fn reply(text: &str) -> Value {
    let mut open = vec![Vec::new()];
    for token in text.replace('[', " [ ").replace(']', " ] ").split_whitespace() {
        let value = match token {
            "[" => {
                open.push(Vec::new());
                continue;
            }
            "]" => Value::Array(open.pop().unwrap()),
            _ => token.parse().map_or(Value::Bulk(token.replace('\'', "").into()), Value::Integer),
        };
        open.last_mut().unwrap().push(value);
    }
    open.concat().remove(0)
}

/// `replies` are by the start of a request, which is its database and its arguments.
fn ask(definitions: &mut Definitions, replies: &[(&str, &str)]) -> bool {
    let mut call = |db: usize, args: &[&[u8]]| {
        let request = format!("{db} {}", shown(&args.join(&b' ')));
        let found = replies.iter().find(|(start, _)| request.starts_with(start));
        Ok::<_, Infallible>(found.map_or(Value::Error(b"NOPERM".into()), |(_, it)| reply(it)))
    };
    definitions.ask(false, 16, &mut call).unwrap()
}

#[test]
fn redis_describes_its_indexes() {
    let described = "[index_name a index_options [NOHL] index_definition [key_type JSON \
        prefixes [p:] default_language german indexes_all false] attributes [\
        [identifier $.t attribute t type TEXT WEIGHT 2.5 SORTABLE UNF NOSTEM] \
        [identifier $.g attribute g type TAG SEPARATOR '' CASESENSITIVE] \
        [identifier $.v attribute v type VECTOR algorithm HNSW data_type INT8 dim 4 \
         distance_metric L2 M 7 ef_construction 77]] cursor_stats [] stopwords_list []]";
    let replies = [
        ("0 FT._LIST", "[a]"),
        ("1 FT._LIST", "[a]"),
        ("0 FT.INFO", described),
        ("1 FT.INFO", described),
        ("0 FT.SYNDUMP", "[boy [g1 g2]]"),
    ];
    let mut shard = Definitions::default();
    assert!(ask(&mut shard, &replies));
    assert_defines(
        &shard,
        &[
            "0 a: PREFIX 1 p: SCORE 0 ON JSON LANGUAGE german NOHL STOPWORDS 0 SCHEMA $.t AS t \
             TEXT WEIGHT 2.5 NOSTEM SORTABLE UNF $.g AS g TAG CASESENSITIVE $.v AS v VECTOR HNSW \
             10 TYPE INT8 DIM 4 DISTANCE_METRIC L2 M 7 EF_CONSTRUCTION 77",
            "0 a: g1 boy g2 boy",
        ],
    );
    assert!(shard.gaps().concat().contains("FT.ALIASADD"));
}

#[test]
fn valkey_describes_its_indexes_in_each_database() {
    let described = "[index_name a index_definition [key_type HASH prefixes [] default_score 1] \
        attributes [[identifier g attribute g type TAG SEPARATOR , CASESENSITIVE 0 size 1] \
        [identifier t attribute t type TEXT WITH_SUFFIX_TRIE 1 NO_STEM 0] \
        [identifier v attribute v type VECTOR index [capacity 9 dimensions 4 distance_metric IP \
         size 0 data_type FLOAT32 algorithm [name HNSW m 8 ef_construction 50 ef_runtime 20]]]] \
        backfill_in_progress 0]";
    let mut shard = Definitions::default();
    ask(&mut shard, &[("0 FT._LIST", "[]"), ("1 FT._LIST", "[a]"), ("1 FT.INFO", described)]);
    assert!(combined(&[&shard]).1.contains("search-default-dialect"));
    assert_defines(
        &shard,
        &["1 a: PREFIX 0 SCORE 1 ON HASH SCHEMA g TAG SEPARATOR , t TEXT WITHSUFFIXTRIE v VECTOR \
           HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC IP M 8 EF_CONSTRUCTION 50 EF_RUNTIME 20"],
    );
    assert_eq!(shard.gaps(), [""; 0]);
}

#[test]
fn a_description_replaces_only_what_it_contradicts() {
    let mut shard = of_stream(&[
        "FT._CREATEIFNX same SCHEMA n NUMERIC SORTABLE",
        "FT._CREATEIFNX other SCHEMA g TAG",
        "FT._CREATEIFNX gone SCHEMA g TAG",
        "FT._CREATEIFNX brief TEMPORARY 9 SCHEMA n NUMERIC",
        "FT.ALIASUPDATE x same",
        "FT.ALIASUPDATE y gone",
    ]);
    let before = combined(&[&shard]);
    assert!(!ask(&mut shard, &[("0 INFO", "search_number_of_indexes:5")]));
    assert!(combined(&[&shard]) == before && shard.gaps().concat().contains("FT._LIST"));

    let described = "[index_definition [default_score 1] attributes [[identifier n type NUMERIC]]]";
    let infos = ["0 FT.INFO s", "0 FT.INFO o", "0 FT.INFO b"].map(|start| (start, described));
    ask(&mut shard, &[&[("0 FT._LIST", "[same other brief mute]")], &infos[..]].concat());
    let (entries, notices) = combined(&[&shard]);
    let other = "0 other: PREFIX 0 SCORE 1 SCHEMA n NUMERIC";
    assert_eq!(entries, [other, "0 same: SCHEMA n NUMERIC SORTABLE", "0 x: same"]);
    assert!(notices.contains("`brief` (TEMPORARY") && notices.contains("`mute`, because"));
}
