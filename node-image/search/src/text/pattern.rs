//! Patterns that stand for many terms or tags.

use holdfast_types::glob;

/// A pattern, folded like the terms that it is compared with.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Pattern {
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// With `*`, `?` for one byte, and backslashes. Brackets are escaped.
    Wildcard(Vec<u8>),
    /// A term and the greatest Levenshtein distance from it.
    Fuzzy(String, usize),
}

impl Pattern {
    pub(crate) fn wildcard(text: &[u8]) -> Self {
        let (mut pattern, mut is_escaped) = (Vec::new(), false);
        for &byte in text {
            if byte == b'[' && !is_escaped {
                pattern.push(b'\\');
            }
            pattern.push(byte);
            is_escaped = byte == b'\\' && !is_escaped;
        }
        Self::Wildcard(pattern)
    }

    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        match self {
            Self::Prefix(text) => term.starts_with(text),
            Self::Suffix(text) => term.ends_with(text),
            Self::Infix(text) => text.is_empty() || term.windows(text.len()).any(|it| it == text),
            Self::Wildcard(pattern) => glob::matches(pattern, term),
            Self::Fuzzy(text, distance) => {
                str::from_utf8(term).is_ok_and(|term| is_within_distance(text, term, *distance))
            }
        }
    }

    /// What all of its matches start with.
    pub(crate) fn prefix(&self) -> &[u8] {
        match self {
            Self::Prefix(text) => text,
            Self::Wildcard(text) => text.split(|it| b"*?\\".contains(it)).next().unwrap_or(text),
            _ => &[],
        }
    }

    /// The work of comparing it with a term, in comparisons of short strings.
    pub(crate) fn cost(&self, term: &[u8]) -> usize {
        match self {
            Self::Prefix(_) | Self::Suffix(_) => 1,
            Self::Infix(_) | Self::Wildcard(_) => 2 + term.len() / 8,
            Self::Fuzzy(_, distance) => (1 << (distance + 1)) + term.len() / 8,
        }
    }
}

/// Whether at most `distance` insertions, deletions and replacements of a letter turn one text into
/// the other. It takes up to `3^distance` passes, so the distance must be small.
pub(crate) fn is_within_distance(left: &str, right: &str, distance: usize) -> bool {
    if left.len().abs_diff(right.len()) > distance * char::MAX.len_utf8() {
        return false;
    }
    let (mut left, mut right) = (left.chars(), right.chars());
    loop {
        let (whole_left, whole_right) = (left.as_str(), right.as_str());
        match (left.next(), right.next()) {
            (None, None) => return true,
            (a, b) if a == b => {}
            _ if distance == 0 => return false,
            _ => {
                let (left, right) = (left.as_str(), right.as_str());
                let edits = [(left, right), (whole_left, right), (left, whole_right)];
                return edits.iter().any(|(a, b)| is_within_distance(a, b, distance - 1));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_counts_letters() {
        let cases = [("kitten", "sitting", 3), ("", "ab", 2), ("ab", "ba", 2), ("für", "fur", 1)];
        for (left, right, distance) in cases {
            assert!(is_within_distance(left, right, distance), "{left}");
            assert!(!is_within_distance(right, left, distance - 1), "{left}");
        }
    }

    #[test]
    fn a_bracket_in_a_wildcard_is_literal() {
        let pattern = Pattern::wildcard(b"a[b]?\\**");
        assert!(pattern.matches(b"a[b]c*d") && !pattern.matches(b"abc*d"));
        assert!(!pattern.matches(b"a[b]cd"));
        assert_eq!(pattern.prefix(), b"a");
    }
}
