//! Estimates the memory of a search command's parsed query, which can be fifty times its text.

use std::collections::HashMap;

/// What a term or a tag takes in the query, in the shard's request and in its plan.
const TERM_BYTES: usize = 192;
/// The copies of each byte in those.
const COPIES: usize = 3;
/// A smaller command is not worth a closer look.
const SMALL_BYTES: usize = 4096;

/// `args` are those of a read. Its query follows the index, or `SEARCH` or `QUERY` soon after.
pub(super) fn estimate(args: &[&[u8]]) -> usize {
    let bytes: usize = args.iter().map(|arg| arg.len()).sum();
    if bytes < SMALL_BYTES {
        return COPIES * bytes;
    }
    let is_keyword = |arg: &[u8]| {
        ["search", "aggregate", "limited", "query"]
            .iter()
            .any(|it| arg.eq_ignore_ascii_case(it.as_bytes()))
    };
    let query = args.iter().skip(2).find(|arg| !is_keyword(arg)).copied().unwrap_or_default();
    let parameters = args.iter().position(|arg| arg.eq_ignore_ascii_case(b"params"));
    let (pairs, _) = parameters.and_then(|at| args.get(at + 2..)).unwrap_or_default().as_chunks();
    let lengths: HashMap<_, _> =
        pairs.iter().rev().map(|[name, value]| (*name, value.len())).collect();
    let terms = query.split(|byte| b" |,(){}[]*%".contains(byte)).filter(|term| !term.is_empty());
    let substituted = |term: &[u8]| -> usize {
        term.split(|byte| *byte == b'$').skip(1).filter_map(|name| lengths.get(name)).sum()
    };
    COPIES * bytes + terms.map(|term| TERM_BYTES + COPIES * substituted(term)).sum::<usize>()
}
