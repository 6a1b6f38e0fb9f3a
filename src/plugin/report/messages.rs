//! The parts of a free text that a support bundle may have. Pure.
//!
//! ```text
//!   Imported 12 slots from cache-0-1: bad key 'cart:7'
//!   Imported 12 slots from cache-0-1: [?]
//! ```
//!
//! A list of single terms would pass a key or a passphrase in plain English. So the list has
//! phrases: the constant parts of Holdfast's messages, and common ones of Kubernetes and Linux.
//! Phrases, paths of the spec and names that the bundle already has are *anchors*. Connectives and
//! counts are kept only in an unbroken run with an anchor. Between quotes, only names are kept.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::LazyLock;

use serde_json::{Value, json};

pub(super) const WITHHELD: &str = "[?]";

const TOKENS_MAX: usize = 400;

const PUNCTUATION: [char; 9] = ['.', ',', ':', ';', '(', ')', '"', '\'', '`'];

const CONNECTIVES: &str = "\
    a abandon about after all and apply are as at by container create created delete deleted done \
    fail failed for forget from has have holdfast imported in is joined label make making meet \
    move node not of ok on or pod primary promote ready replica replicate runs secret service \
    started statefulset succeeded the to volume with";

/// A number is kept after one of these,
const COUNTED: &str = "code epoch offset pid port shard shards slot slots statuscode";
/// and before one of these.
const UNITS: &str = "\
    bytes changes clients gib insufficient keys kib mib milliseconds ms node(s nodes pods replicas \
    s seconds shards slots";

const FOREIGN_PHRASES: &str = "\
    access denied|address already in use|already present on machine|back-off pulling image|\
    back-off restarting failed container|broken pipe|connection refused|connection reset by peer|\
    connection timed out|container image|context deadline exceeded|created container|\
    containers with unready status|didn't match pod anti-affinity rules|\
    didn't match pod topology spread constraints|didn't match pod's node affinity/selector|\
    disk quota exceeded|exceeded quota|failed to lookup address information|failed to pull image|\
    had untolerated taint|had volume node affinity conflict|http probe failed with|i/o timeout|\
    input/output error|insufficient cpu|insufficient memory|invalid peer certificate|is forbidden|\
    liveness probe failed|mountvolume.setup failed for volume|multi-attach error|\
    network is unreachable|no route to host|no space left on device|no such file or directory|\
    nodes are available|not found|operation not permitted|panicked at|permission denied|\
    pod has unbound immediate persistentvolumeclaims|pulling image|read-only file system|\
    readiness probe failed|started container|startup probe failed|stopping container|\
    successfully assigned|the node was low on resource|timed out|too many open files|\
    violates podsecurity|waiting for first consumer|were unschedulable";

static PHRASES: LazyLock<BTreeSet<Vec<String>>> = LazyLock::new(|| {
    let all = include_str!("phrases.txt").lines().skip(1).chain(FOREIGN_PHRASES.split('|'));
    all.map(|phrase| phrase.split(' ').map(term).collect()).collect()
});

static SCHEMAS: LazyLock<[Value; 2]> = LazyLock::new(|| {
    let crds = [crate::api::crd(), crate::api::RedisUser::definition()];
    crds.map(|crd| json!(crd)["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone())
});

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Anchor,
    Loose,
    Unknown,
}

/// The text with `[?]` for each run of tokens that no list has.
pub(super) fn filter(text: &str, names: &BTreeSet<String>) -> String {
    let tokens: Vec<_> = text.split_whitespace().take(TOKENS_MAX + 1).collect();
    let classified: Vec<_> = classify(&tokens, names).into_iter().zip(tokens).collect();
    let mut kept = Vec::new();
    for run in classified.chunk_by(|a, b| (a.0 == Class::Unknown) == (b.0 == Class::Unknown)) {
        if run.iter().any(|(class, _)| *class == Class::Anchor) {
            kept.extend(run.iter().map(|(_, token)| *token));
        } else if kept.last() != Some(&WITHHELD) {
            kept.push(WITHHELD);
        }
    }
    kept.join(" ")
}

fn classify(tokens: &[&str], names: &BTreeSet<String>) -> Vec<Class> {
    let terms: Vec<_> = tokens.iter().copied().map(term).collect();
    let is_in = |list: &str, at: usize| {
        terms.get(at).is_some_and(|term| list.split(' ').any(|listed| listed == term))
    };
    let (quoted, mut phrase_end) = (quoted(tokens), 0);
    let class = |(at, token): (usize, &&str)| {
        let (bare, before) = (token.trim_matches(PUNCTUATION), at.wrapping_sub(1));
        let is_name = names.contains(bare)
            || bare.parse().is_ok_and(|it: SocketAddr| names.contains(&it.ip().to_string()));
        // A name such as `data` is also plain English.
        let is_distinct = is_name && !bare.chars().all(|c| c.is_ascii_lowercase());
        if at == TOKENS_MAX || quoted.contains(&at) && !is_distinct {
            return Class::Unknown;
        }
        phrase_end = phrase_end.max(at + phrase_len(terms.get(at..).unwrap_or_default()));
        let is_count = is_in(COUNTED, before)
            || is_in(UNITS, at + 1)
            || is_in("of", at + 1) && is_in(UNITS, at + 3);
        if at < phrase_end || is_distinct || is_field(bare) {
            Class::Anchor
        } else if is_name
            || holdfast_directives::table::find(bare).is_some()
            || is_count && bare.chars().all(|c| c.is_ascii_digit() || "-/.,".contains(c))
            || is_in("panicked", at.wrapping_sub(2)) && bare.contains(".rs:")
            || [CONNECTIVES, COUNTED, UNITS].iter().any(|list| is_in(list, at))
        {
            Class::Loose
        } else {
            Class::Unknown
        }
    };
    tokens.iter().enumerate().map(class).collect()
}

fn term(token: &str) -> String {
    token.trim_matches(PUNCTUATION).to_ascii_lowercase()
}

/// From the first quote to the last, because the quoted text may contain quotes itself.
fn quoted(tokens: &[&str]) -> std::ops::Range<usize> {
    let quotes = |token: &&str| {
        // Not the apostrophe of "node's" or "didn't".
        let stem = token.strip_suffix("'s").or_else(|| token.strip_suffix("'t"));
        stem.filter(|it| !it.is_empty()).unwrap_or(token).matches(['\'', '"', '`']).count()
    };
    let first = tokens.iter().position(|token| quotes(token) > 0).unwrap_or(tokens.len());
    let is_closed = tokens.iter().map(quotes).sum::<usize>() % 2 == 0;
    let last = tokens.iter().rposition(|token| quotes(token) > 0).filter(|_| is_closed);
    first..last.map_or(tokens.len(), |last| last + 1)
}

/// The length of the longest phrase with which these terms begin.
fn phrase_len(terms: &[String]) -> usize {
    let continues = |len| {
        let start = terms.get(..len)?;
        let next = PHRASES.range(start.to_vec()..).next().filter(|it| it.starts_with(start))?;
        Some(if next.len() == len { len } else { 0 })
    };
    (1..).map_while(continues).max().unwrap_or(0)
}

/// Whether a CRD has this path, such as `spec.auth.users[0].rules`.
fn is_field(path: &str) -> bool {
    let has = |schema: &'static Value| {
        let mut steps = path.split(['.', '[', ']']).filter(|step| !step.is_empty());
        steps.try_fold(schema, |schema, step| match step.parse::<u8>() {
            Ok(_) => schema.get("items"),
            Err(_) => schema["properties"].get(step),
        })
    };
    path.starts_with("spec.") && SCHEMAS.iter().any(|schema| has(schema).is_some())
}
