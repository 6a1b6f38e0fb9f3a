//! The dialect of valkey-search.

use super::*;

#[test]
fn tags_are_literal_and_neighbors_come_by_distance() {
    let mut server = Server::with_products();
    server.settings.default_dialect = 0;
    server.check(
        r#"
            HSET p4 color "a-1@b.c,.x  y,$p,q|r" price 1 v-1 "\x09" => OK
            FT.SEARCH i '@color:{ A-1@b.c } @color:{.x  y|} @color:{$p}' NOCONTENT => [1 p4]
            FT.SEARCH i '@color:{a-1@*} @color:{q\|r} -@color:{a\*}' NOCONTENT => [1 p4]
            FT.SEARCH i '@color:{a-1' => -Syntax error
            FT.SEARCH i '@price:[( 1, 11]' NOCONTENT SOMESHARDS INCONSISTENT => [1 p1]
            FT.SEARCH i '(*)=>[KNN 4 @v $q]' PARAMS 2 q z LIMIT 0 2 NOCONTENT => [4 p4 p10]
            FT.SEARCH i '@color:{red} @price:[0 99]=>[KNN 4 @v $q EF_RUNTIME 5 AS d]'
                PARAMS 2 q "\x03" RETURN 1 d DIALECT 2 => [2 p2 [d 1] p1 [d 4]]
        "#,
    );
}

#[test]
fn a_definition_gets_its_defaults_and_keeps_them_under_another_setting() {
    let mut server = Server::new();
    server.settings.default_dialect = 0;
    server.check(
        r#"
            FT.INFO j => -Index with name 'j' not found in database 0
            FT.CREATE j MINSTEMSIZE 6 SCHEMA t TEXT => -MINSTEMSIZE supports only its default
            FT.CREATE j ON JSON NOSTOPWORDS NOSTEM WITHOFFSETS MINSTEMSIZE 4 SCHEMA
                $.t AS t TEXT NOSUFFIXTRIE SORTABLE $.g AS g TAG => OK
            JSON.SET a $ '{"t":"The kings","g":"x,y"}' => OK
            FT.INFO j CLUSTER ALLSHARDS => [mode cluster index_name j backfill_in_progress 0
                backfill_complete_percent_max 1.000000 backfill_complete_percent_min 1.000000
                state ready]
        "#,
    );
    server.settings.default_dialect = 2;
    server.check(
        "
            FT.SEARCH j 'the @g:{y} -king' SORTBY t WITHSORTKEYS NOCONTENT => [1 a $The kings]
            FT.INFO other => -no such index
        ",
    );
}
