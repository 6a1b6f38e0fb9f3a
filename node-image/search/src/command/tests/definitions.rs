//! Indexes, aliases, synonyms and dictionaries.

use super::*;

fn planned(server: &Server, db: usize, line: &str) -> Result<Plan, Error> {
    let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    plan(&server.catalog, db, &args, &server.settings)
}

#[test]
fn dropping_an_index_removes_its_aliases_and_synonyms() {
    Server::with_products().check(
        "
            FT.CREATE i SCHEMA t TEXT => -Index already exists
            FT.CREATE j SCHEMA t TEXT => OK
            FT.ALIASADD a i => OK
            FT.ALIASADD a j => -Alias already exists
            FT.ALIASADD j i => -Alias conflicts
            FT.ALIASADD b a => -Index not found: a
            FT.ALIASUPDATE b i => OK
            FT.ALIASUPDATE b j => OK
            FT.SYNUPDATE a g1 Cap hat => OK
            FT.SYNUPDATE i g2 SKIPINITIALSCAN cap lid => OK
            FT.SYNDUMP i => [cap [g1 g2] hat [g1] lid [g2]]
            FT.SEARCH a cap NOCONTENT => [1 p10]
            FT.DROPINDEX a => OK
            FT._LIST => [j]
            FT.INFO i => -SEARCH_INDEX_NOT_FOUND Index not found: i
            FT.CREATE i SCHEMA t TEXT => OK
            FT.SYNDUMP i => []
            FT.ALIASDEL a => -Alias does not exist
            FT.ALIASDEL b => OK
        ",
    );
}

#[test]
fn the_forms_that_redis_logs_can_be_repeated() {
    let mut server = Server::with_products();
    for line in [
        "FT._CREATEIFNX j SCHEMA t TEXT",
        "_FT._ALTERIFNX j SCHEMA ADD note AS n TAG",
        "FT._ALIASADDIFNX a j",
        "FT._ALIASDELIFX a",
        "_FT._DROPINDEXIFX i _FORCEKEEPDOCS",
        "FT._DROPIFX i KEEPDOCS",
    ] {
        assert_eq!([server.say(line), server.say(line)], ["OK", "OK"], "{line}");
    }
    server.check(
        "
            FT.SEARCH j @n:{x} NOCONTENT => [1 p3]
            FT.ALTER j SCHEMA ADD n TAG => -Duplicate field
            FT._LIST => [j]
        ",
    );
}

#[test]
fn documents_are_deleted_only_on_request() {
    let server = Server::with_products();
    for (line, expected) in [
        ("FT.DROPINDEX i", false),
        ("FT.DROPINDEX i dd", true),
        ("FT.DROPINDEX i ", false),
        ("FT.DROP i", true),
        ("FT.DROP i KEEPDOCS", false),
        ("FT._DROPIFX i _FORCEKEEPDOCS", false),
    ] {
        let Action::Change { deletes, .. } = planned(&server, 0, line).unwrap().action else {
            panic!("{line} changes nothing");
        };
        assert_eq!(deletes.is_some(), expected, "{line}");
    }
    assert!(planned(&server, 0, "FT.DROP i KEEPDOC").unwrap_err().0.contains("`KEEPDOC`"));
}

#[test]
fn a_plan_has_the_prefixes_of_every_index_that_it_touches() {
    let mut server = Server::with_products();
    server.check("FT.CREATE j PREFIX 1 q SCHEMA t TEXT => OK\nFT.ALIASADD a i => OK");
    for (line, expected) in [
        ("FT.SEARCH a *", "p"),
        ("FT.CURSOR READ i 1", "p"),
        ("FT.DROPINDEX j", "q"),
        ("FT.ALIASDEL a", "p"),
        ("FT.ALIASUPDATE a j", "q p"),
        ("FT.CREATE k PREFIX 2 x y SCHEMA t TEXT", "x y"),
    ] {
        assert_eq!(planned(&server, 0, line).unwrap().prefixes.join(&b' '), expected.as_bytes());
    }
    assert!(planned(&server, 1, "FT.SEARCH a *").is_err(), "another database has the index");
}

#[test]
fn dictionaries_add_and_remove_suggestions() {
    Server::with_products().check(
        "
            FT.DICTADD d shoo shoo hot => 2
            FT.DICTDUMP d => [hot shoo]
            FT.SPELLCHECK i 'shoe hat zzz' => [[TERM shoe [[0.5 shoes]]] [TERM zzz []]]
            FT.SPELLCHECK i shoe TERMS INCLUDE d => [[TERM shoe [[0.5 shoes] [0 shoo]]]]
            FT.SPELLCHECK i 'hot ht' TERMS EXCLUDE d => [[TERM ht [[0.25 hat]]]]
            FT.SPELLCHECK i hot DISTANCE 5 => -Expected 1 to 4
            FT.DICTDEL d hot shoo other => 2
            FT.SPELLCHECK i hot TERMS INCLUDE d => -Dict does not exist: d
        ",
    );
}

#[test]
fn the_catalog_is_bounded() {
    let mut server = Server::new();
    let large = "x".repeat(1_000_000);
    assert!(server.say(&format!("FT.CREATE {large} SCHEMA t TEXT")).contains("1 KiB"));
    assert!(server.say(&format!("FT.DICTADD d {large} y{large}")).contains("1 MiB"));
    let add = |n: usize| server.run(&[b"FT.DICTADD", n.to_string().as_bytes(), large.as_bytes()]);
    assert_eq!((0..20).map(add).take_while(Result::is_ok).count(), 16);
    let create = |n| server.say(&format!("FT.CREATE i{n} SCHEMA t TEXT"));
    assert_eq!((0..2000).map(create).take_while(|reply| reply == "OK").count(), 1024);
    server.check("FT.ALTER i0 SCHEMA ADD u TAG => OK");
}

#[test]
fn the_report_has_the_layout_of_redis() {
    let mut server = Server::with_products();
    server.check("HSET p9 price none => OK");
    let resp2 = server.say("FT.INFO i");
    server.settings.protocol = Protocol::Resp3;
    let resp3 = server.say("FT.INFO i");
    for (report, part) in [
        (&resp2, "[index_name i index_options [] index_definition [key_type HASH prefixes [p] "),
        (&resp2, "[identifier name attribute name type TEXT WEIGHT 1 SORTABLE]"),
        (&resp2, "type VECTOR algorithm FLAT data_type UINT8 dim 1 distance_metric L2]"),
        (&resp2, " num_docs 4 "),
        (&resp2, " offset_bits_per_record_avg 40 "),
        (&resp2, " hash_indexing_failures 1 "),
        (&resp2, " indexing 0 percent_indexed 1 "),
        (&resp2, " last indexing error key p9]"),
        (&resp3, "type: TEXT WEIGHT: 1.0 flags: [SORTABLE]}"),
    ] {
        assert!(report.contains(part), "{report} lacks {part}");
    }
}

#[test]
fn the_reduced_dimensions_are_reported_under_both_names() {
    let mut server = Server::new();
    server.check(
        "
            FT.CREATE i SCHEMA v VECTOR SVS-VAMANA 10 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2
                COMPRESSION LeanVec4x8 REDUCE 4 => OK
        ",
    );
    assert!(server.say("FT.INFO i").contains(" reduced_dim 4 reduce 4]"));
}
