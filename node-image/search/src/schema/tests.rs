//! Tests of what FT.CREATE and FT.ALTER accept.

use super::*;

fn split(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub(crate) fn schema(line: &str) -> Schema {
    Schema::parse(&split(line)).unwrap()
}

#[test]
fn options_and_fields_are_read_in_any_case() {
    let schema = schema(
        "on json prefix 2 a: b: language German score 0.5 nohl stopwords 2 Zu ab schema \
         $.t as t text nostem weight 2 sortable unf $.g as g tag indexempty indexmissing \
         $.v as v vector svs-vamana 8 type float16 dim 3 distance_metric ip compression lvq4X8",
    );
    assert_eq!((schema.is_json, schema.score, schema.language.name()), (true, 0.5, "german"));
    assert_eq!(schema.prefixes, [b"a:", b"b:"]);
    assert!(schema.is_stopped("zu") && schema.is_stopped("ab") && !schema.is_stopped("the"));
    let [text, tag, vector] = &schema.fields[..] else { panic!() };
    assert_eq!(text.kind, FieldKind::Text { weight: 2.0, is_stemmed: false, bit: 1 });
    assert!(text.is_unnormalized && tag.indexes_empty && tag.indexes_missing);
    assert_eq!(tag.kind, FieldKind::Tag { separator: None, is_case_sensitive: false });
    let FieldKind::Vector(options) = &vector.kind else { panic!() };
    assert_eq!((options.blob_bytes(), options.compression), (6, Some("LVQ4x8")));
}

#[test]
fn a_mistake_is_named() {
    let cases = "\
        PREFIX 1 a => No schema found
        PREFIX 3 a => Bad arguments for PREFIX: Expected an argument
        FOO SCHEMA a TEXT => Unknown argument `FOO`
        TEMPORARY 4 SCHEMA a TEXT => TEMPORARY is not supported
        LANGUAGE chinese SCHEMA a TEXT => `chinese` is not supported
        SCORE 2 SCHEMA a TEXT => Invalid score
        SCHEMA => Fields arguments are missing
        SCHEMA a FOO => Invalid field type for field `a`
        SCHEMA a TEXT a TAG => Duplicate field in schema - a
        SCHEMA a TEXT PHONETIC dm:en => PHONETIC is not supported
        SCHEMA a TAG SEPARATOR ab => single character. Got `ab`
        SCHEMA a NUMERIC INDEXEMPTY => Field `INDEXEMPTY` does not have a type
        SCHEMA a GEOSHAPE => SPHERICAL
        ON JSON SCHEMA $.a[ TEXT => Invalid JSONPath in field `$.a[`
        SCHEMA v VECTOR FLAT 2 DIM 2 => without specifying TYPE
        SCHEMA v VECTOR FLAT 2 DIM 32769 => `DIM`: Value is outside acceptable bounds, 1 to 32768
        SCHEMA v VECTOR SVS-VAMANA 4 COMPRESSION LVQ8 REDUCE 2 => REDUCE is irrelevant
        SCHEMA v VECTOR FLAT 2 M 2 => Bad arguments for algorithm FLAT: M
        SCHEMA v VECTOR HNSW 4 M 2 => Expected 4 parameters but got 2";
    for (line, expected) in cases.lines().map(|case| case.split_once(" => ").unwrap()) {
        let error = Schema::parse(&split(line)).unwrap_err();
        assert!(error.0.contains(expected), "{line}: {error:?}");
    }
}

#[test]
fn more_than_32_text_fields_can_be_added_only_with_maxtextfields() {
    let added = |count| (0..count).flat_map(|n| [format!("f{n}"), "TEXT".into()]).collect();
    let alter = |line, added: Vec<String>| Schema::altered(&split(line), &added);
    assert_eq!(Schema::parse(&alter("SCHEMA a TEXT", added(31)).unwrap()).unwrap().texts(), 32);
    assert!(alter("SCHEMA a TEXT", added(32)).is_err());
    assert!(alter("MAXTEXTFIELDS SCHEMA a TEXT", added(127)).is_ok());
    assert!(alter("MAXTEXTFIELDS SCHEMA a TEXT", added(128)).is_err());
    assert!(alter("SCHEMA a TEXT", vec!["weight".into(), "NUMERIC".into()]).is_err());
}
