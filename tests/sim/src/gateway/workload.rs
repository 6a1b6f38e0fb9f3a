//! What the gateway's clients ask for, and how fast they send and read.

use std::fmt;
use std::iter::StepBy;
use std::ops::Range;

use holdfast_wire::resp::request::encode_into;

use crate::rng::SimRng;

/// The slots are divided into this many ranges, which move as a whole.
pub(super) const GROUPS: usize = 4;
/// A hash tag in each range. Their slots are 3300, 7365, 11298 and 15495.
const TAGS: [&str; GROUPS] = ["b", "c", "d", "a"];
pub(super) const KEYS_PER_GROUP: usize = 3;

/// More than a frame, and sometimes more than a stream's credit.
const LARGE_BYTES: (u64, u64) = (70_000, 300_000);

/// A key as it is sent. Only the first two fields identify it. The others let a node say which
/// request it has run, and how long a value to answer with.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key {
    pub(super) group: usize,
    pub(super) number: usize,
    pub(super) request: usize,
    pub(super) position: usize,
    pub(super) value_bytes: usize,
}

impl Key {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (tag, rest) = str::from_utf8(bytes).ok()?.strip_prefix('{')?.split_once('}')?;
        let mut numbers = rest.split(':').map(|number| number.parse().ok());
        Some(Self {
            group: TAGS.iter().position(|known| *known == tag)?,
            number: numbers.next()??,
            request: numbers.next()??,
            position: numbers.next()??,
            value_bytes: numbers.next()??,
        })
    }

    /// The value that is written and read with it.
    pub(super) fn value(self) -> Vec<u8> {
        let unit = format!("{self}\r\n").into_bytes();
        unit.repeat(self.value_bytes / unit.len() + 1)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, number, request, position, value_bytes } = self;
        write!(out, "{{{}}}{number}:{request}:{position}:{value_bytes}", TAGS[*group])
    }
}

pub(super) fn key_positions(name: &str, args: usize) -> StepBy<Range<usize>> {
    match name {
        "mget" | "del" => (1..args).step_by(1),
        "mset" => (1..args).step_by(2),
        "incr" | "get" | "rpush" | "blpop" | "watch" => (1..2).step_by(1),
        _ => (0..0).step_by(1),
    }
}

pub(super) fn is_write(name: &str) -> bool {
    matches!(name, "incr" | "mset" | "del" | "rpush" | "blpop" | "publish" | "exec")
}

/// The behaviour of one client.
#[derive(Debug, Clone, Default)]
pub(super) struct Workload {
    pub(super) commands: &'static [&'static str],
    /// Requests without a reply.
    pub(super) depth: usize,
    /// Requests in all.
    pub(super) count: usize,
    /// The chance to send in a step.
    pub(super) send_percent: u64,
    /// The chance to read in a step.
    pub(super) read_percent: u64,
    large_percent: u64,
    /// All keys are in this group.
    group: Option<usize>,
    /// The time in which each request must be answered.
    pub(super) reply_ms_max: Option<u64>,
    /// Errors are wrong even while something fails.
    pub(super) is_unaffected: bool,
}

impl Workload {
    pub(super) fn draw(rng: &mut SimRng) -> Self {
        const MIXED: &[&str] = &["incr", "incr", "get", "rpush", "mget", "mset", "del", "exec"];
        const EXCLUSIVE: &[&str] =
            &["incr", "get", "mset", "publish", "watch", "watch", "dbsize", "select", "blpop"];
        let (commands, depth, count, large_percent): (&[&str], _, _, _) = match rng.index(40) {
            0..10 => (MIXED, rng.between(1, 20), 600, 0),
            10..18 => (EXCLUSIVE, rng.between(1, 6), 400, 0),
            18..25 => (&["blpop", "blpop", "rpush"], rng.between(1, 2), 200, 0),
            25..29 => (&["publish", "incr"], rng.between(1, 8), 400, 5),
            29..33 => (&["subscribe"], 1, [1, 400][rng.index(2)], 0),
            33..37 => (MIXED, rng.between(1, 12), 60, 15),
            37..39 => (MIXED, 1500, 2000, 0),
            _ => (&["get"], 70, 70, 100),
        };
        let never_reads =
            large_percent == 100 || rng.percent(if commands == ["subscribe"] { 50 } else { 8 });
        Self {
            commands,
            depth: depth as usize,
            count,
            send_percent: rng.between(5, 100),
            read_percent: if never_reads { 0 } else { [5, 100, 100][rng.index(3)] },
            large_percent,
            ..Self::default()
        }
    }

    /// A subscriber that lags, or a publisher that goes on through all faults.
    pub(super) fn draw_messaging(rng: &mut SimRng) -> Self {
        let (commands, count, read_percent): (&[&str], _, _) = match rng.index(4) {
            0 | 1 => (&["publish"], 100, 100),
            2 => (&["subscribe"], 1, rng.between(0, 2)),
            _ => (&["subscribe"], 100, rng.between(0, 2)),
        };
        let (depth, send_percent, large_percent) = (1, 10, 25);
        Self {
            commands,
            depth,
            count,
            send_percent,
            read_percent,
            large_percent,
            ..Self::default()
        }
    }

    pub(super) fn probe(group: usize, reply_ms_max: u64, is_down: bool) -> Self {
        Self {
            commands: &["incr", "get"],
            depth: 1,
            count: usize::MAX,
            send_percent: 5,
            read_percent: 100,
            large_percent: 0,
            group: Some(group),
            reply_ms_max: Some(reply_ms_max),
            is_unaffected: !is_down,
        }
    }

    /// The keys of a request. Those of a transaction with WATCH are in `group`.
    pub(super) fn keys(
        &self,
        rng: &mut SimRng,
        (name, request): (&str, usize),
        group: usize,
    ) -> Vec<Key> {
        let count = match name {
            "dbsize" | "select" | "subscribe" => 0,
            "mget" | "mset" | "del" | "exec" => rng.between(1, 4) as usize,
            _ => 1,
        };
        let may_spread = matches!(name, "mget" | "mset" | "del")
            || name == "exec" && !self.commands.contains(&"watch") && rng.percent(30);
        let key = |position| {
            let is_large = matches!(name, "get" | "mget" | "mset" | "publish")
                && rng.percent(self.large_percent);
            let (low, high) = if is_large { LARGE_BYTES } else { (0, 40) };
            Key {
                group: self.group.unwrap_or(if may_spread { rng.index(GROUPS) } else { group }),
                number: rng.index(KEYS_PER_GROUP),
                request,
                position,
                value_bytes: rng.between(low, high) as usize,
            }
        };
        (0..count).map(key).collect()
    }
}

/// Appends a request. `number` is the timeout of BLPOP in milliseconds, or the database of SELECT.
pub(super) fn encode(out: &mut Vec<u8>, name: &str, keys: &[Key], number: u64) {
    let mut args: Vec<Vec<u8>> = vec![name.into()];
    if name == "exec" {
        encode(out, "multi", &[], 0);
        keys.iter().for_each(|key| encode(out, "incr", &[*key], 0));
        return encode_into(out, &args);
    }
    args.extend(matches!(name, "publish" | "subscribe").then(|| "news".into()));
    for key in keys {
        args.push(key.to_string().into());
        args.extend(matches!(name, "mset" | "rpush").then(|| key.value()));
    }
    args.extend((name == "blpop").then(|| (number as f64 / 1000.0).to_string().into()));
    args.extend((name == "select").then(|| number.to_string().into()));
    encode_into(out, &args);
}
