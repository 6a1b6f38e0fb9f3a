//! ARGREP: the elements in a range that satisfy any or all of some predicates.

use holdfast_wire::resp::ReplyBuf;
use regex::bytes::Regex;

use super::arguments::{parse_index, parse_limit};
use super::read::reply_elements;
use super::{Array, posix_regex};
use crate::command::{Error, is_keyword};
use crate::glob;
use crate::keyspace::{Keyspace, may_compile_large};

const PREDICATES_MAX: usize = 250;
const REGEX_BYTES_MAX: usize = 2048;

/// The compiled size of one regular expression, and of all in a command, which get equal shares.
const COMPILED_BYTES_MAX: usize = 1 << 20;
const ALL_COMPILED_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy)]
enum Kind {
    Exact,
    Substring,
    Glob,
}

const KINDS: [(&str, Kind); 3] =
    [("EXACT", Kind::Exact), ("MATCH", Kind::Substring), ("GLOB", Kind::Glob)];

#[derive(Default)]
struct Query<'a> {
    patterns: Vec<(Kind, &'a [u8])>,
    regexes: Vec<Regex>,
    limit: Option<usize>,
    needs_all: bool,
    ignores_case: bool,
    with_values: bool,
}

pub(super) fn grep(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, start, end, options @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let (start, end, empty) = (parse_bound(start)?, parse_bound(end)?, Array::default());
    let query = Query::parse(keys, options)?;
    let elements = &keys.get(key)?.unwrap_or(&empty).elements;
    let last = elements.len().saturating_sub(1);
    let range = elements.scan(start.unwrap_or(last), end.unwrap_or(last));
    let found = range.filter(|(_, value)| query.matches(value));
    reply_elements(reply, found.take(query.limit.unwrap_or(usize::MAX)), query.with_values);
    Ok(())
}

/// `None` stands for the highest index in use.
fn parse_bound(arg: &[u8]) -> Result<Option<u64>, Error> {
    match arg {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => parse_index(arg).map(Some),
    }
}

impl<'a> Query<'a> {
    fn parse(keys: &dyn Keyspace, options: &[&'a [u8]]) -> Result<Self, Error> {
        let (mut query, mut regexes) = (Self::default(), Vec::new());
        let mut options = options.iter().copied();
        while let Some(option) = options.next() {
            let kind = KINDS.into_iter().find(|(name, _)| is_keyword(option, name));
            if kind.is_some() || is_keyword(option, "RE") {
                let pattern = options.next().ok_or(Error::SYNTAX)?;
                if query.patterns.len() + regexes.len() == PREDICATES_MAX {
                    let text = format!("ERR too many predicates, maximum is {PREDICATES_MAX}");
                    return Err(Error::text(text));
                }
                match kind {
                    Some((_, kind)) => query.patterns.push((kind, pattern)),
                    None if pattern.len() <= REGEX_BYTES_MAX => regexes.push(pattern),
                    None => {
                        return Err(Error::text(format!(
                            "ERR regular expression is too long, maximum is {REGEX_BYTES_MAX} bytes"
                        )));
                    }
                }
            } else if is_keyword(option, "LIMIT") {
                query.limit = Some(parse_limit(options.next().ok_or(Error::SYNTAX)?)?);
            } else if is_keyword(option, "WITHVALUES") {
                query.with_values = true;
            } else if is_keyword(option, "NOCASE") {
                query.ignores_case = true;
            } else if is_keyword(option, "AND") || is_keyword(option, "OR") {
                query.needs_all = is_keyword(option, "AND");
            } else {
                return Err(Error::SYNTAX);
            }
        }
        if query.patterns.is_empty() && regexes.is_empty() {
            return Err(Error::SYNTAX);
        }
        let bytes_max = COMPILED_BYTES_MAX.min(ALL_COMPILED_BYTES_MAX / regexes.len().max(1));
        // Each has caches too. One alone is never refused.
        let large = regexes.iter().filter(|pattern| may_compile_large(pattern)).count();
        let need = large.saturating_sub(1) * 3 * bytes_max;
        keys.afford(need, "compiling the regular expressions")?;
        for pattern in regexes {
            query.regexes.push(posix_regex::compile(pattern, query.ignores_case, bytes_max)?);
        }
        Ok(query)
    }

    fn matches(&self, value: &[u8]) -> bool {
        let patterns = self.patterns.iter().map(|&(kind, text)| self.fits(kind, text, value));
        let mut results = patterns.chain(self.regexes.iter().map(|regex| regex.is_match(value)));
        if self.needs_all { results.all(|fits| fits) } else { results.any(|fits| fits) }
    }

    fn fits(&self, kind: Kind, pattern: &[u8], value: &[u8]) -> bool {
        let equals = |part: &[u8]| {
            if self.ignores_case { part.eq_ignore_ascii_case(pattern) } else { part == pattern }
        };
        match kind {
            Kind::Exact => equals(value),
            Kind::Substring => pattern.is_empty() || value.windows(pattern.len()).any(equals),
            // In Redis not even `*` matches an empty element.
            Kind::Glob if value.is_empty() => pattern.is_empty(),
            Kind::Glob if self.ignores_case => glob::matches_any_case(pattern, value),
            Kind::Glob => glob::matches(pattern, value),
        }
    }
}
