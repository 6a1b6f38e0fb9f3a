//! Expands the request notation of `cases.txt`, which that file's header describes, into bytes.

use std::sync::LazyLock;

use holdfast_wire::resp::request::{encode_into, split_words};

use super::SIZES;
use crate::Failure;

/// One client of a crowd for so many units of `N`.
const SIZE_PER_CLIENT: usize = 20;

/// A prime that shares no factor with the sizes, so that its multiples visit each index once.
const STRIDE: usize = 7_919;

/// Stands in the expanded requests for the argument `$kept`.
pub const KEPT: &[u8] = b"$5\r\n$kept\r\n";

/// Indexes as text, made once: formatting them for each argument would take most of a run.
static NUMBERS: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..SIZES[1]).map(|number| number.to_string()).collect());

/// `12`, `R`, `N`, `N/10`, `N*100`, or a sum of these.
fn count(text: &str, size: usize) -> Option<usize> {
    if let Some((left, right)) = text.split_once('+') {
        return Some(count(left, size)? + count(right, size)?);
    }
    match text.split_at_checked(2) {
        Some(("N/", divisor)) => size.checked_div(divisor.parse().ok()?),
        Some(("N*", factor)) => size.checked_mul(factor.parse().ok()?),
        _ if text == "N" => Some(size),
        _ if text == "R" => Some(SIZES[0]),
        _ => text.parse().ok(),
    }
}

/// What a step does on the wire.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Sends these bytes and reads all replies.
    Send(Vec<u8>),
    /// The same in chunks of this size, each after the server has consumed the one before.
    Trickle(Vec<u8>, usize),
    /// Sends one request and remembers its reply as `$kept`.
    Keep(Vec<Vec<u8>>),
    /// Opens this many connections: the crowd.
    Connect(usize),
    /// Each client of the crowd sends its bytes, and reads nothing.
    Crowd(Vec<Vec<u8>>),
    /// Closes the crowd's connections.
    Disconnect,
}

/// A step as written: its lower-case prefixes, then its requests.
#[derive(Debug)]
struct Step {
    prefixes: Vec<String>,
    requests: Vec<Vec<String>>,
}

/// Steps in order.
#[derive(Debug, Default)]
pub struct Script(Vec<Step>);

impl Script {
    /// Reads steps, and checks them by expanding them at a tiny size.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let tokens = split_words(text.as_bytes()).ok_or("unbalanced quotes")?;
        let tokens = tokens.into_iter().map(String::from_utf8).collect::<Result<Vec<_>, _>>()?;
        let steps =
            tokens.split(|token| token == ";").filter(|tokens| !tokens.is_empty()).map(|tokens| {
                let is_prefix = |token: &&String| token.contains(|c: char| c.is_ascii_lowercase());
                let (prefixes, rest) = tokens.split_at(tokens.iter().take_while(is_prefix).count());
                let requests = rest.split(|token| token == ",").filter(|tokens| !tokens.is_empty());
                Step {
                    prefixes: prefixes.to_vec(),
                    requests: requests.map(<[_]>::to_vec).collect(),
                }
            });
        let script = Self(steps.collect());
        match script.0.iter().find(|step| step.expand(1, 1).is_none()) {
            Some(step) => Err(format!("malformed step {step:?}").into()),
            None => Ok(script),
        }
    }

    /// Whether a request is this command, such as `GET` or `CLIENT LIST`.
    pub fn runs(&self, command: &str) -> bool {
        let tokens: Vec<&str> = command.split(' ').collect();
        let mut requests = self.0.iter().flat_map(|step| &step.requests);
        requests.any(|request| request.get(..tokens.len()).is_some_and(|first| *first == *tokens))
    }

    /// What it does with `N` = `size`. Plain steps in a row become one pipeline.
    pub fn expand(&self, size: usize) -> Vec<Action> {
        let mut actions = Vec::new();
        for action in self.0.iter().filter_map(|step| step.expand(size, usize::MAX)) {
            match (actions.last_mut(), action) {
                (Some(Action::Send(bytes)), Action::Send(more)) => bytes.extend(more),
                (_, action) => actions.push(action),
            }
        }
        actions
    }
}

impl Step {
    /// `None` if it is malformed.
    fn expand(&self, size: usize, repeats_max: usize) -> Option<Action> {
        let requests = self.requests.iter().map(|tokens| Request::parse(tokens, size));
        let requests: Vec<Request> = requests.collect::<Option<_>>()?;
        let (mut repeats, mut inline, mut chunk) = (1, false, None);
        let write = |out: &mut Vec<u8>, index, inline| {
            requests.iter().for_each(|request| request.write(out, index, size, inline));
        };
        for prefix in &self.prefixes {
            match prefix.as_str() {
                "connect" => return Some(Action::Connect(size / SIZE_PER_CLIENT)),
                "disconnect" => return Some(Action::Disconnect),
                "keep" => return Some(Action::Keep(requests.first()?.args(0, size))),
                "crowd" => {
                    let mut all = vec![Vec::new(); size / SIZE_PER_CLIENT];
                    all.iter_mut().enumerate().for_each(|(index, out)| write(out, index, false));
                    return Some(Action::Crowd(all));
                }
                "inline" => inline = true,
                other => match other.strip_prefix("trickle:") {
                    Some(bytes) => chunk = Some(bytes.parse().ok().filter(|bytes| *bytes > 0)?),
                    None => repeats = count(other.strip_suffix('x')?, size)?,
                },
            }
        }
        let mut out = Vec::new();
        (0..repeats.min(repeats_max)).for_each(|index| write(&mut out, index, inline));
        Some(match chunk {
            Some(chunk) => Action::Trickle(out, chunk),
            None => Action::Send(out),
        })
    }
}

enum Part {
    Text(Vec<u8>),
    /// `#`
    Index,
    /// `%`
    Scattered,
}

type Arg = Vec<Part>;

fn token(mut text: &str, size: usize) -> Option<Arg> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let part;
        (part, text) = if let Some(rest) = text.strip_prefix("$(") {
            let (number, rest) = rest.split_once(')')?;
            (Part::Text(count(number, size)?.to_string().into()), rest)
        } else if let Some(rest) = text.strip_prefix("$bytes(") {
            let (number, rest) = rest.split_once(')')?;
            (Part::Text(vec![b'x'; count(number, size)?]), rest)
        } else if let Some(rest) = text.strip_prefix('#').filter(|rest| !rest.starts_with('!')) {
            (Part::Index, rest)
        } else if let Some(rest) = text.strip_prefix('%') {
            (Part::Scattered, rest)
        } else {
            let next = text.match_indices(['$', '#', '%']).map(|(at, _)| at).find(|at| *at > 0);
            let (plain, rest) = text.split_at(next.unwrap_or(text.len()));
            (Part::Text(plain.into()), rest)
        };
        parts.push(part);
    }
    Some(parts)
}

fn render(token: &Arg, index: usize, size: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(32);
    for part in token {
        out.extend_from_slice(match part {
            Part::Text(text) => text,
            Part::Index => NUMBERS[index % SIZES[1]].as_bytes(),
            Part::Scattered => NUMBERS[index * STRIDE % size].as_bytes(),
        });
    }
    out
}

/// Groups of words, each with its number of repetitions if it stood in brackets.
struct Request(Vec<(Vec<Arg>, Option<usize>)>);

impl Request {
    fn parse(tokens: &[String], size: usize) -> Option<Self> {
        let (mut groups, mut open) = (Vec::new(), Vec::new());
        for text in tokens {
            if text == "[" {
                groups.push((std::mem::take(&mut open), None));
            } else if let Some(scale) = text.strip_prefix(']') {
                groups.push((std::mem::take(&mut open), Some(count(&format!("N{scale}"), size)?)));
            } else {
                open.push(token(text, size)?);
            }
        }
        groups.push((open, None));
        Some(Self(groups))
    }

    fn args(&self, index: usize, size: usize) -> Vec<Vec<u8>> {
        let mut args = Vec::new();
        for (tokens, repeats) in &self.0 {
            for index in repeats.map_or(index..index + 1, |repeats| 0..repeats) {
                for token in tokens {
                    args.push(render(token, index, size));
                }
            }
        }
        args
    }

    fn write(&self, out: &mut Vec<u8>, index: usize, size: usize, inline: bool) {
        let args = self.args(index, size);
        if inline {
            out.extend(args.join(&b' '));
            out.extend(b"\r\n");
        } else {
            encode_into(out, &args);
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::resp::request::encode;

    use super::*;

    #[test]
    fn groups_repetitions_and_placeholders_expand_with_the_size() {
        let script =
            Script::parse("A $(N*2) [ k# % ]/2 $bytes(3) ; N/2x inline B #! , C #").unwrap();
        let first = encode(&["A", "8", "k0", "0", "k1", "3", "xxx"]);
        let second = b"B #!\r\nC 0\r\nB #!\r\nC 1\r\n".to_vec();
        assert_eq!(script.expand(4), [Action::Send([first, second].concat())]);
        assert!(script.runs("C") && script.runs("B #!") && !script.runs("B C"));
    }

    #[test]
    fn a_malformed_step_is_refused() {
        for text in ["get k", "GET $(M)", "GET [ k ]/0", "trickle:0 PING", "GET 'k", "keep"] {
            assert!(Script::parse(text).is_err(), "{text}");
        }
    }
}
