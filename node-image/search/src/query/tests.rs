//! Tests of the grammar, through the text of FT.EXPLAIN.

use holdfast_types::random::Random;

use super::*;
use crate::schema::tests::schema;

const SCHEMA: &str = "SCHEMA t TEXT u TEXT g TAG INDEXMISSING n NUMERIC l GEO s GEOSHAPE FLAT \
                      v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

fn options(dialect: u32) -> QueryOptions {
    let params = [("p", "Par am"), ("k", "2"), ("b", "aaaaaaaa"), ("w", "POINT(1 1)")];
    let params = params.map(|(name, value)| (name.into(), value.into())).into();
    QueryOptions { dialect, params, is_verbatim: true, ..QueryOptions::default() }
}

/// The explanation on one line, or the error.
fn explained(text: &str, options: &QueryOptions) -> String {
    let schema = schema(SCHEMA);
    match Query::parse(text.as_bytes(), &schema, options) {
        Ok(query) => query.explain(&schema).split_whitespace().collect::<Vec<_>>().join(" "),
        Err(error) => error.0.trim_end().into(),
    }
}

/// Each line has a query, its meaning in dialect 2, and that in dialect 1 unless it is the same.
#[test]
fn each_dialect_has_its_grammar() {
    for line in include_str!("grammar.txt").lines() {
        let parts: Vec<_> = line.split("  ==>  ").collect();
        assert_eq!(explained(parts[0], &options(2)), parts[1], "{}", parts[0]);
        assert_eq!(explained(parts[0], &options(1)), parts[parts.len() - 1], "{}", parts[0]);
    }
}

#[test]
fn a_term_expands_to_its_stem_and_its_synonyms() {
    let synonyms = ["1", "Kings", "1", "monarchs", "2", "queens"].map(Vec::from);
    let options = QueryOptions { synonyms: Some(synonyms.into()), ..QueryOptions::default() };
    let expected = "UNION { kings +king(expanded) king(expanded) monarchs(expanded) }";
    assert_eq!(explained("the KINGS", &options), expected);
    let query = Query::parse(b"the KINGS -\"of men\"", &schema(SCHEMA), &options).unwrap();
    assert_eq!(query.terms(), ["kings", "men"]);
}

#[test]
fn a_query_has_limits_but_takes_thousands_of_tags() {
    let tags: Vec<_> = (0..20_000).map(|n| format!("t{n}")).collect();
    assert!(explained(&format!("@g:{{{}}}", tags.join("|")), &options(2)).ends_with("t9999 }"));
    let cases = [("(", "levels"), ("-", "levels"), ("x ", "clauses"), ("x* ", "prefixes")];
    let more = [("a ", "stop words"), ("\"a a\" ", "stop words"), ("@g:{a|b|c d|e} ", "tags")];
    for (part, limit) in cases.into_iter().chain(more) {
        for dialect in [1, 2] {
            let error = explained(&part.repeat(50_000), &options(dialect));
            assert!(error.contains("too complex") && error.contains(limit), "{error}");
        }
    }
}

#[test]
fn any_text_parses_or_gets_an_error() {
    let parts = "( ) | - ~ @t: @g:{ } @n:[ ] 1 -2. e $p $k $b * % \" ' w' \\ => { $weight: ; x the \
                 é [KNN @v @v:[VECTOR_RANGE @n ismissing( @g AS < + . @l:[ km";
    let parts: Vec<_> = parts.split(' ').chain([" "; 6]).collect();
    let (mut random, mut parsed) = (Random::new(1), 0);
    for round in 0..20_000 {
        let len = random.below(8);
        let text: String =
            (0..len).map(|_| parts[random.below(parts.len() as u64) as usize]).collect();
        parsed += usize::from(!explained(&text, &options(1 + round % 2)).contains("at offset"));
    }
    assert!((2000..18_000).contains(&parsed), "{parsed}");
}
