//! Turns text into terms: tokens, case folding, stop words and stems.

mod pattern;

use std::borrow::Cow;
use std::ops::Range;

use holdfast_types::Error;
use rust_stemmers::{Algorithm, Stemmer};

use crate::schema::shown;
pub(crate) use pattern::{Pattern, is_within_distance};

/// The first is the default.
const LANGUAGES: [(&str, Algorithm); 18] = [
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
];

/// A longer term is its own stem. The stemmers take quadratic time on some input.
const STEMMED_BYTES_MAX: usize = 128;

/// A language that has a stemmer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Language(usize);

impl Language {
    pub(crate) fn parse(name: &[u8]) -> Result<Self, Error> {
        let names = LANGUAGES.map(|(name, _)| name);
        let position = names.iter().position(|known| name.eq_ignore_ascii_case(known.as_bytes()));
        position.map(Self).ok_or_else(|| {
            let (name, names) = (shown(name), names.join(", "));
            Error::text(format!("Invalid language: `{name}` is not supported. Use one of {names}"))
        })
    }

    pub(crate) fn name(self) -> &'static str {
        LANGUAGES.get(self.0).map_or("", |(name, _)| name)
    }

    pub(crate) fn number(self) -> u64 {
        self.0 as u64
    }

    /// The stem of a folded term, unless that is the term itself.
    pub(crate) fn stem(self, term: &str) -> Option<String> {
        let (_, algorithm) = LANGUAGES.get(self.0).filter(|_| term.len() <= STEMMED_BYTES_MAX)?;
        let stem = Stemmer::create(*algorithm).stem(term);
        (stem != term && !stem.is_empty()).then(|| stem.into_owned())
    }

    /// Like [`Language::stem`], but a short term in a document has none, as in Redis.
    pub(crate) fn indexed_stem(self, term: &str) -> Option<String> {
        if term.len() < 4 { None } else { self.stem(term) }
    }
}

#[rustfmt::skip]
pub(crate) fn is_stopped_by_default(term: &str) -> bool {
    matches!(
        term,
        "a" | "an" | "and" | "are" | "as" | "at" | "be" | "but" | "by" | "for" | "if" | "in"
            | "into" | "is" | "it" | "no" | "not" | "of" | "on" | "or" | "such" | "that" | "the"
            | "their" | "then" | "there" | "these" | "they" | "this" | "to" | "was" | "will"
            | "with"
    )
}

/// Whether a byte ends a token, unless it follows a backslash.
pub(crate) fn is_separator(byte: u8) -> bool {
    byte.is_ascii() && !byte.is_ascii_alphanumeric() && !matches!(byte, b'_' | b'\\')
}

/// Each token's bytes in the text, and its folded term.
pub(crate) fn tokens(text: &[u8]) -> impl Iterator<Item = (Range<usize>, Cow<'_, str>)> {
    let mut end = 0;
    let ranges = std::iter::from_fn(move || {
        let start = end + text.get(end..)?.iter().position(|byte| !is_separator(*byte))?;
        end = start;
        while let Some(byte) = text.get(end).filter(|byte| !is_separator(**byte)) {
            end = text.len().min(end + if *byte == b'\\' { 2 } else { 1 });
        }
        Some(start..end)
    });
    let valid = str::from_utf8(text).unwrap_or_default();
    ranges.filter_map(move |range| {
        let term = match text.get(range.clone())? {
            token if token.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9')) => {
                valid.get(range.clone()).map_or_else(|| fold(token).into(), Cow::Borrowed)
            }
            token if token.contains(&b'\\') => fold(&unescape(token, |_| true)).into(),
            token => fold(token).into(),
        };
        (!term.is_empty()).then_some((range, term))
    })
}

/// Removes the backslash before each byte that `is_escaped` accepts, and one at the end.
pub(crate) fn unescape(text: &[u8], is_escaped: fn(u8) -> bool) -> Vec<u8> {
    let mut bytes = text.iter().copied().peekable();
    let next = || match bytes.next()? {
        b'\\' if bytes.peek().is_none_or(|byte| is_escaped(*byte)) => bytes.next(),
        byte => Some(byte),
    };
    std::iter::from_fn(next).collect()
}

/// The form in which terms are compared: lower case, with one sigma.
pub(crate) fn fold(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let letters = text.chars().flat_map(char::to_lowercase);
    letters.map(|letter| if letter == 'ς' { 'σ' } else { letter }).collect()
}

/// Like [`fold`], but bytes that are not UTF-8 stay distinct.
pub(crate) fn fold_bytes(text: &[u8]) -> Vec<u8> {
    if str::from_utf8(text).is_ok() { fold(text).into_bytes() } else { text.to_ascii_lowercase() }
}

/// A decimal number or an infinity.
pub(crate) fn number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

pub(crate) fn count(text: &[u8]) -> Option<usize> {
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_ends_a_token_unless_it_is_escaped() {
        let text = "a_B c-d e\\-f g\nh 3.14 r\\ s t\\\\u v\\w ÄÖß ΣΑΣ σας \\";
        let terms: Vec<_> = tokens(text.as_bytes()).map(|(_, term)| term).collect();
        assert_eq!(terms.join("|"), "a_b|c|d|e-f|g|h|3|14|r s|t\\u|vw|äöß|σασ|σασ");
    }

    #[test]
    fn forms_of_a_term_share_a_stem() {
        let cases = "english kings king,german Kindern Kinder,french chevaux cheval,\
                     greek άνθρωποι άνθρωπος";
        for case in cases.split(',') {
            let [name, left, right] = case.split(' ').collect::<Vec<_>>()[..] else { panic!() };
            let language = Language::parse(name.as_bytes()).unwrap();
            let [left, right] = [left, right].map(|term| fold(term.as_bytes()));
            assert_eq!(language.stem(&left).unwrap(), language.stem(&right).unwrap_or(right));
        }
    }
}
