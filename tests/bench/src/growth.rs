//! Whether commands slow down while the keyspace grows.
//!
//! Keys are added to an empty node, and then as many requests overwrite them. The node records its
//! thread's CPU time for each SET (HOLDFAST COMMAND-CLOCK) in LATENCY HISTOGRAM, so other programs
//! on the host do not affect the result. Redis and Valkey have no such clock.

use holdfast_wire::slot::key_slot;

use crate::Failure;
use crate::client::Client;
use crate::servers::{Program, SLOTS_END};

const VALUE: [u8; 16] = [b'x'; 16];

/// Which keys the node gets.
#[derive(Debug, Clone, Copy)]
enum Spread {
    /// Over all slots that it serves.
    Slots,
    /// In one slot.
    OneSlot,
}

/// Pairs of microseconds and of calls that took at most as long.
type Distribution = Vec<(i64, i64)>;

/// The key of a number, if it is in the slots that are served.
fn key(spread: Spread, number: usize) -> Option<String> {
    match spread {
        // The slot of `{b}` is 3300.
        Spread::OneSlot => Some(format!("{{b}}{number:013}")),
        Spread::Slots => {
            Some(format!("key:{number:012}")).filter(|key| key_slot(key.as_bytes()).0 <= SLOTS_END)
        }
    }
}

fn set_all(client: &mut Client, spread: Spread, count: usize) -> Result<Distribution, Failure> {
    client.ask(&["CONFIG", "RESETSTAT"])?;
    for key in (0..).filter_map(|number| key(spread, number)).take(count) {
        client.say(&[b"SET", key.as_bytes(), &VALUE])?;
    }
    client.settle()?;
    let reply = String::from_utf8(client.ask(&["LATENCY", "HISTOGRAM", "set"])?)?;
    let numbers: Vec<i64> =
        reply.lines().filter_map(|line| line.strip_prefix(':')?.parse().ok()).collect();
    // The first is the number of all calls.
    let buckets = numbers.get(1..).unwrap_or_default().as_chunks().0;
    Ok(buckets.iter().map(|&[bound, count]| (bound, count)).collect())
}

fn show(what: &str, distribution: &Distribution) {
    let total = distribution.last().map_or(0, |(_, calls)| *calls);
    let of = |share: f64| {
        let wanted = (total as f64 * share).ceil() as i64;
        distribution.iter().find(|(_, calls)| *calls >= wanted).map_or(0, |(micros, _)| *micros)
    };
    let long = distribution.iter().rev().find(|(micros, _)| *micros <= 1050);
    println!(
        "  {what:<22} {total:>9} SET, 99 % within {} us, 99.99 % {} us, all {} us; above 1 ms: {}",
        of(0.99),
        of(0.9999),
        of(1.0),
        total - long.map_or(0, |(_, calls)| *calls)
    );
}

/// Grows to so many keys over all slots, and to half as many in one slot.
pub fn measure(program: &Program, keys: usize) -> Result<(), Failure> {
    for (spread, count) in [(Spread::Slots, keys), (Spread::OneSlot, keys / 2)] {
        let server = program.start()?;
        let mut client = server.client()?;
        let said = client.ask(&["HOLDFAST", "COMMAND-CLOCK", "work"])?;
        if said != b"+OK\r\n" {
            return Err(String::from_utf8_lossy(&said).trim().to_owned().into());
        }
        println!("{count} keys, {spread:?}; processor time of the node's thread for each command");
        show("growing from empty", &set_all(&mut client, spread, count)?);
        show("overwriting", &set_all(&mut client, spread, count)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_are_in_slots_that_are_served_and_some_in_one_slot_alone() {
        for spread in [Spread::Slots, Spread::OneSlot] {
            let keys = (0..1000).filter_map(|number| key(spread, number));
            let mut slots: Vec<u16> = keys.map(|key| key_slot(key.as_bytes()).0).collect();
            assert!(slots.iter().all(|slot| *slot <= SLOTS_END));
            slots.dedup();
            assert_eq!(slots.len() == 1, matches!(spread, Spread::OneSlot));
        }
    }
}
