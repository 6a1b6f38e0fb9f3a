//! Divides a request with keys in several slots into one request for each slot.

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_wire::resp::request::{Limits, Parser, Step, encode};
use holdfast_wire::slot::{Slot, key_slot};

use crate::command::{Describe, Handling, Split};
use crate::merge::{Merge, Replies};
use crate::reply;

/// The slots that one or more requests use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Spread {
    #[default]
    None,
    One(Slot),
    Many,
}

impl Spread {
    #[inline]
    pub(crate) fn of(args: &[&[u8]], keys: &[usize]) -> Self {
        let slots = keys.iter().filter_map(|at| args.get(*at)).map(|key| Self::One(key_slot(key)));
        slots.fold(Self::None, Self::and)
    }

    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, any) | (any, Self::None) => any,
            _ if self == other => self,
            _ => Self::Many,
        }
    }
}

/// The requests for one slot.
pub(crate) struct Part {
    pub(crate) slot: Slot,
    pub(crate) requests: Vec<u8>,
    /// The replies that come before the one that counts.
    pub(crate) skipped: u32,
}

#[derive(Default)]
pub(crate) struct Division {
    pub(crate) parts: Vec<Part>,
    /// For each element of the whole reply, its part and its position in that part's reply.
    pub(crate) positions: Vec<(u32, u32)>,
    pub(crate) nested: Vec<Nested>,
}

/// A command of a divided transaction that is divided itself.
pub(crate) struct Nested {
    /// The elements of the whole reply that become its one reply.
    elements: Range<usize>,
    merge: Merge,
    positions: Vec<(u32, u32)>,
}

/// The arguments of each request in bytes that have been parsed before.
pub(crate) fn requests(bytes: &[u8]) -> Vec<Vec<&[u8]>> {
    let (mut parser, mut start, mut all) = (Parser::new(), 0, Vec::new());
    let limits = Limits::authenticated(bytes.len());
    while let Ok(Step::Request { end }) = parser.next(bytes, start, &limits) {
        all.push(parser.args().iter().filter_map(|range| bytes.get(range.clone())).collect());
        start = end;
    }
    all
}

/// Collects items by slot. The groups keep the sequence in which their slots first appear.
struct Groups<T> {
    groups: Vec<(Slot, Vec<T>)>,
    by_slot: BTreeMap<u16, usize>,
}

impl<T> Groups<T> {
    fn new() -> Self {
        Self { groups: Vec::new(), by_slot: BTreeMap::new() }
    }

    /// Returns the item's group, and its position there.
    fn add(&mut self, slot: Slot, item: T) -> Option<(u32, u32)> {
        let index = *self.by_slot.entry(slot.0).or_insert_with(|| {
            self.groups.push((slot, Vec::new()));
            self.groups.len() - 1
        });
        let (_, items) = self.groups.get_mut(index)?;
        items.push(item);
        Some((index as u32, items.len() as u32 - 1))
    }
}

/// `None` if the request cannot be divided.
pub(crate) fn command(split: Split, args: &[&[u8]], keys: &[usize]) -> Option<Division> {
    let before = args.get(..keys.first()? - usize::from(split.is_counted))?;
    let after = args.get(keys.last()? + split.step..).filter(|_| split.allows(args, keys))?;
    let (mut groups, mut division) = (Groups::new(), Division::default());
    for at in keys {
        division
            .positions
            .push(groups.add(key_slot(args.get(*at)?), args.get(*at..at + split.step)?)?);
    }
    for (slot, items) in groups.groups {
        let count = split.is_counted.then(|| items.len().to_string());
        let mut part = before.to_vec();
        part.extend(count.as_ref().map(String::as_bytes));
        part.extend(items.into_iter().flatten().chain(after));
        division.parts.push(Part { slot, requests: encode(&part), skipped: 0 });
    }
    Some(division)
}

/// Makes a transaction for each slot.
pub(crate) fn transaction(bytes: &[u8], describe: &Describe) -> Option<Division> {
    let all = requests(bytes);
    let [multi, commands @ .., exec] = all.as_slice() else { return None };
    let (mut groups, mut division, mut keys) = (Groups::new(), Division::default(), Vec::new());
    // A command without keys goes with the one before it, or else with the first key.
    let mut slot = commands.iter().find_map(|args| {
        describe(args, &mut keys).ok()?;
        Some(key_slot(args.get(*keys.first()?)?))
    })?;
    for args in commands {
        keys.clear();
        let found = describe(args, &mut keys).ok().filter(|found| !found.needs_all_shards())?;
        match (Spread::of(args, &keys), found.handling) {
            (Spread::Many, Handling::Split(split)) => {
                let Division { parts, positions, .. } = command(split, args, &keys)?;
                let elements = division.positions.len()..division.positions.len() + parts.len();
                division.nested.push(Nested { elements, merge: split.merge, positions });
                for part in parts {
                    division.positions.push(groups.add(part.slot, part.requests)?);
                }
                continue;
            }
            // For EVALSHA, each part would have to bring a copy of the script.
            (Spread::Many, _)
            | (_, Handling::Session | Handling::Tracking | Handling::ScriptBySha) => return None,
            (Spread::One(own), _) => slot = own,
            (Spread::None, _) => {}
        }
        division.positions.push(groups.add(slot, encode(args))?);
    }
    for (slot, mut queued) in groups.groups {
        queued.insert(0, encode(multi));
        let skipped = queued.len() as u32;
        queued.push(encode(exec));
        division.parts.push(Part { slot, requests: queued.concat(), skipped });
    }
    Some(division)
}

/// Gives each command one element in the reply of a divided transaction.
pub(crate) fn join_nested(whole: Vec<u8>, nested: &[Nested]) -> Vec<u8> {
    if nested.is_empty() || !reply::is_aggregate(&whole) {
        return whole;
    }
    let mut elements: Vec<Vec<u8>> = reply::elements(&whole).map(Vec::from).collect();
    drop(whole);
    for Nested { elements: range, merge, positions } in nested {
        let Some(parts) = elements.get_mut(range.clone()) else { continue };
        let (args, is_complete, is_write, salt) = (&[], true, true, 0);
        let mut merged =
            merge.apply(&Replies { parts, positions, args, is_complete, is_write, salt });
        // The first gets it, and the others become empty.
        parts.fill_with(|| std::mem::take(&mut merged));
    }
    let elements = elements.iter().map(Vec::as_slice).filter(|element| !element.is_empty());
    reply::array(&elements.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Effect};

    fn encoded(lines: &str) -> Vec<u8> {
        lines.split("; ").flat_map(|line| encode(&line.split(' ').collect::<Vec<_>>())).collect()
    }

    fn assert_parts(division: &Division, expected: &[&str]) {
        let found: Vec<_> = division.parts.iter().map(|part| part.requests.clone()).collect();
        assert_eq!(found, expected.iter().map(|lines| encoded(lines)).collect::<Vec<_>>());
    }

    #[test]
    fn each_part_has_the_options_and_its_own_count() {
        let split = Split { step: 2, is_counted: true, merge: Merge::First };
        let divide = |line| command(split, &requests(&encoded(line))[0], &[2, 4, 6]);
        let division = divide("MSETEX 3 a 1 b 2 {a}x 3 EX 9").unwrap();
        assert_parts(&division, &["MSETEX 2 a 1 {a}x 3 EX 9", "MSETEX 1 b 2 EX 9"]);
        assert_eq!(division.positions, [(0, 0), (1, 0), (0, 1)]);
        assert!(divide("MSETEX 3 a 1 b 2 c 3 NX").is_none());
    }

    #[test]
    fn a_command_of_a_divided_transaction_is_divided_too_and_gets_one_reply() {
        let describe: Describe = Box::new(|args, keys| {
            keys.extend((1..args.len()).step_by(2));
            let name = String::from_utf8_lossy(args[0]).to_lowercase();
            Ok(Command::new("", &name, Effect::Write, false))
        });
        let requests = encoded("MULTI; MSET a 1 b 2; EXPIRE b 5; EXPIRE a 6; EXEC");
        let division = transaction(&requests, &describe).unwrap();
        let parts = ["MULTI; MSET a 1; EXPIRE a 6; EXEC", "MULTI; MSET b 2; EXPIRE b 5; EXEC"];
        assert_parts(&division, &parts);
        assert_eq!(division.positions, [(0, 0), (1, 0), (1, 1), (0, 1)]);
        let reply = join_nested(b"*4\r\n+OK\r\n+OK\r\n:1\r\n:0\r\n".to_vec(), &division.nested);
        assert_eq!(reply, b"*3\r\n+OK\r\n:1\r\n:0\r\n");
    }
}
