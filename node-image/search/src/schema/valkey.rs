//! Translates valkey-search's FT.CREATE, so that a stored definition depends on no setting.

use holdfast_types::Error;

use super::{Args, FieldKind, Schema, name};

const PUNCTUATION: &[u8] = br#",.<>{}[]"':;!@#$%^&*()-+=~/\|?"#;

/// Whether valkey-search splits text with it as we do. Its first releases lack the question mark.
pub(crate) fn is_default_punctuation(given: &[u8]) -> bool {
    given.iter().all(|byte| PUNCTUATION.contains(byte))
        && PUNCTUATION.iter().all(|byte| *byte == b'?' || given.contains(byte))
}

pub(crate) fn from_valkey<'a>(given: &'a [&'a [u8]]) -> Result<Vec<&'a [u8]>, Error> {
    let (mut args, mut schema, mut is_stemmed) = (Args(given), Schema::default(), true);
    let mut out: Vec<&[u8]> = Vec::new();
    let only_default = |is_default: bool, option: &str| {
        let error = || Error::text(format!("{option} supports only its default: leave it out"));
        is_default.then_some(()).ok_or_else(error)
    };
    while !args.eat("SCHEMA") {
        let rest = args.0;
        if args.eat("NOSTOPWORDS") {
            out.extend(["STOPWORDS", "0"].map(str::as_bytes));
        } else if args.eat("NOSTEM") {
            is_stemmed = false;
        } else if args.eat("MINSTEMSIZE") {
            only_default(args.value("MINSTEMSIZE")? == b"4", "MINSTEMSIZE")?;
        } else if args.eat("PUNCTUATION") {
            only_default(is_default_punctuation(args.value("PUNCTUATION")?), "PUNCTUATION")?;
        } else if !args.eat("WITHOFFSETS") {
            schema.read_option(&mut args)?;
            out.extend(rest.iter().take(rest.len() - args.0.len()));
        }
    }
    out.push(b"SCHEMA");
    loop {
        let rest = args.0;
        let Some(identifier) = args.next() else { return Ok(out) };
        let mut field = schema.read_field(name(identifier)?, &mut args)?;
        out.extend(rest.iter().take(rest.len() - args.0.len()));
        while args.eat("NOSUFFIXTRIE") {
            let rest = args.0;
            while field.read_option(&mut args)? {}
            out.extend(rest.iter().take(rest.len() - args.0.len()));
        }
        match field.kind {
            FieldKind::Text { .. } if !is_stemmed => out.push(b"NOSTEM"),
            FieldKind::Tag { separator: None, .. } => {
                out.extend(["SEPARATOR", ","].map(str::as_bytes));
            }
            _ => {}
        }
        if field.is_sortable && !field.is_unnormalized {
            out.push(b"UNF");
        }
    }
}
