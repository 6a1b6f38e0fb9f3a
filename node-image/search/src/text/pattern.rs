//! Patterns that stand for many terms or tags.

/// A pattern, folded like the terms that it is compared with.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Pattern {
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// With `*`, `?` for one letter, and backslashes.
    Wildcard(Vec<u8>),
    /// A term and the greatest Levenshtein distance from it.
    Fuzzy(String, usize),
}

impl Pattern {
    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        match self {
            Self::Prefix(text) => term.starts_with(text),
            Self::Suffix(text) => term.ends_with(text),
            Self::Infix(text) => text.is_empty() || term.windows(text.len()).any(|it| it == text),
            Self::Wildcard(pattern) => matches_wildcard(pattern, term),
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

/// Like [`holdfast_types::glob::matches`], but by letters and without classes.
fn matches_wildcard(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // The pattern after the last star, and the text that was last tried against it.
    let mut retry = None;
    loop {
        let next = match (pattern, text) {
            ([], []) | ([b'*'], _) => return true,
            ([b'*', rest @ ..], _) => {
                retry = Some((rest, text));
                retry
            }
            ([b'?', rest @ ..], _) => after_letter(text).map(|after| (rest, after)),
            ([b'\\', literal, rest @ ..] | [literal, rest @ ..], [byte, after @ ..]) => {
                (literal == byte).then_some((rest, after))
            }
            _ => None,
        };
        if next.is_none() {
            retry = retry.and_then(|(rest, tried)| Some((rest, after_letter(tried)?)));
        }
        let Some(next) = next.or(retry) else { return false };
        (pattern, text) = next;
    }
}

/// A byte that starts no UTF-8 sequence is a letter by itself.
fn after_letter(text: &[u8]) -> Option<&[u8]> {
    let (first, rest) = text.split_first()?;
    let most = (first.leading_ones() as usize).saturating_sub(1);
    rest.get(rest.iter().take(most).take_while(|byte| byte.leading_ones() == 1).count()..)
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
        let pattern = Pattern::Wildcard(b"a[b]?\\**".to_vec());
        assert!(pattern.matches(b"a[b]c*d") && !pattern.matches(b"abc*d"));
        assert!(!pattern.matches(b"a[b]cd"));
        assert_eq!(pattern.prefix(), b"a[b]");
    }

    #[test]
    fn a_question_mark_is_one_letter() {
        let matches =
            |pattern: &str, term: &str| Pattern::Wildcard(pattern.into()).matches(term.as_bytes());
        assert!(matches("m?ller", "müller") && matches("*?l*r", "müller") && matches("??", "日本"));
        assert!(!matches("m??ller", "müller") && !matches("*??", "日") && !matches("?", ""));
    }
}
