//! Finds the keys among a request's arguments, by the key specifications in the command table or by
//! the command's own function.

use super::spec::{Begin, Command, Find, Flags, KeySpec, KeyUse};

/// Calls `visit` with the position and use of each key. Returns false if the request is too
/// malformed to find its keys (the handler will refuse it).
pub fn visit(command: &Command, args: &[&[u8]], mut visit: impl FnMut(usize, KeyUse)) -> bool {
    if let Some(find) = command.find_keys {
        return find(args, &mut visit);
    }
    let mut whole = true;
    let may_be_none = command.flags.has(Flags::NO_MANDATORY_KEYS);
    for spec in command.keys {
        let none = may_be_none && says_no_keys(spec, args);
        whole &= none || visit_spec(spec, args, &mut visit).is_some();
    }
    whole
}

/// True when the request says that it has no keys: EVAL with 0.
fn says_no_keys(spec: &KeySpec, args: &[&[u8]]) -> bool {
    let (Begin::Index(first), Find::KeyNum { at, .. }) = (spec.begin, spec.find) else {
        return false;
    };
    args.get(first + at).is_some_and(|count| *count == b"0")
}

/// Positions of all keys.
pub(crate) fn positions(command: &Command, args: &[&[u8]]) -> Option<Vec<usize>> {
    let mut all = Vec::new();
    visit(command, args, |at, _| all.push(at)).then_some(all)
}

fn visit_spec(spec: &KeySpec, args: &[&[u8]], visit: &mut impl FnMut(usize, KeyUse)) -> Option<()> {
    let first = match spec.begin {
        Begin::Index(at) => at,
        Begin::Keyword(keyword, from) => match find_keyword(args, keyword, from) {
            Some(at) => at,
            None => return Some(()),
        },
        Begin::Unknown => return None,
    };
    let (first, last, step) = match spec.find {
        Find::Range { last, step, limit } => {
            let end = args.len();
            let last = match usize::try_from(last) {
                Ok(last) => first + last,
                Err(_) if limit > 1 => {
                    let from_end = last.unsigned_abs() as usize;
                    first + (end.checked_sub(first)? / limit).checked_sub(from_end)?
                }
                Err(_) => end.checked_sub(last.unsigned_abs() as usize)?,
            };
            (first, last, step)
        }
        Find::KeyNum { at, first: behind, step } => {
            let text = std::str::from_utf8(args.get(first + at)?).ok()?;
            let count: usize = text.parse().ok()?;
            let begin = first + behind;
            if count == 0 {
                return None;
            }
            (begin, begin.checked_add(count.checked_mul(step)?)?.checked_sub(step)?, step)
        }
        Find::Unknown => return None,
    };
    if last >= args.len() || first > last {
        return None;
    }
    for at in (first..=last).step_by(step.max(1)) {
        visit(at, spec.usage);
    }
    Some(())
}

/// The position of the argument after the keyword.
fn find_keyword(args: &[&[u8]], keyword: &str, from: i32) -> Option<usize> {
    let is_keyword =
        |at: &usize| args.get(*at).is_some_and(|arg| arg.eq_ignore_ascii_case(keyword.as_bytes()));
    let found = match usize::try_from(from) {
        Ok(from) => (from..args.len()).find(is_keyword),
        Err(_) => {
            let end = args.len().checked_sub(from.unsigned_abs() as usize)?;
            (1..=end).rev().find(is_keyword)
        }
    };
    found.map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(specs: &'static [KeySpec], request: &str) -> Option<Vec<usize>> {
        let command = Command { keys: specs, ..Command::BLANK };
        let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        positions(&command, &args)
    }

    #[test]
    fn keys_are_found_by_range_by_number_and_by_keyword() {
        const KEYS: &[KeySpec] = &[KeySpec {
            begin: Begin::Keyword("KEYS", -2),
            find: Find::Range { last: -1, step: 1, limit: 0 },
            usage: KeyUse::Update,
        }];
        const ONE: &[KeySpec] = &[KeySpec::one(1, KeyUse::Read)];
        const REST: &[KeySpec] = &[KeySpec::rest(1, 2, KeyUse::Overwrite)];
        const BUT_LAST: &[KeySpec] = &[KeySpec::range(1, -2, 1, KeyUse::Take)];
        const COUNTED: &[KeySpec] = &[KeySpec::counted(2, KeyUse::Take)];
        assert_eq!(keys(ONE, "get k"), Some(vec![1]));
        assert_eq!(keys(REST, "mset a 1 b 2"), Some(vec![1, 3]));
        assert_eq!(keys(BUT_LAST, "blpop a b 0"), Some(vec![1, 2]));
        assert_eq!(keys(COUNTED, "blmpop 0 2 a b left"), Some(vec![3, 4]));
        let eval = Command { keys: COUNTED, flags: Flags::NO_MANDATORY_KEYS, ..Command::BLANK };
        assert_eq!(positions(&eval, &[b"eval", b"return 1", b"0"]), Some(Vec::new()));
        assert_eq!(keys(COUNTED, "blmpop 0 0 left"), None);
        assert_eq!(keys(COUNTED, "blmpop 0 9 a b left"), None);
        assert_eq!(keys(COUNTED, "blmpop 0 18446744073709551615 a b left"), None);
        assert_eq!(keys(KEYS, "migrate h p  0 9 keys a b"), Some(vec![7, 8]));
    }
}
