//! The table of geospatial commands. Coordinates are scores of sorted sets (the store's `geo.rs`).

mod add;
mod read;
mod search;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::{Begin, Find, KeyUse};

/// The destination key of a search: it follows `keyword`, searched from argument `from`.
const fn store_key(keyword: &'static str, from: i32) -> KeySpec {
    KeySpec {
        begin: Begin::Keyword(keyword, from),
        find: Find::Range { last: 0, step: 1, limit: 0 },
        usage: KeyUse::Overwrite,
    }
}

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "geoadd",
        arity: -5,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "3.2.0",
        summary: "Adds members with their longitudes and latitudes.",
        group: Group::Geo,
        complexity: "O(log(N)) for each member where N is the number of members",
        handler: add::geoadd,
        ..Command::BLANK
    },
    Command {
        name: "geodist",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "3.2.0",
        summary: "Returns the distance between two members.",
        group: Group::Geo,
        complexity: "O(log(N)) where N is the number of members",
        handler: read::geodist,
        ..Command::BLANK
    },
    Command {
        name: "geohash",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "3.2.0",
        summary: "Returns members as geohash strings.",
        group: Group::Geo,
        complexity: "O(log(N)) for each member where N is the number of members",
        handler: read::geohash,
        ..Command::BLANK
    },
    Command {
        name: "geopos",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "3.2.0",
        summary: "Returns the longitudes and latitudes of members.",
        group: Group::Geo,
        complexity: "O(N) where N is the number of members specified",
        handler: read::geopos,
        ..Command::BLANK
    },
    Command {
        name: "georadius",
        arity: -6,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::one(1, KeyUse::Read), store_key("STORE", 6), store_key("STOREDIST", 6)],
        find_keys: Some(find_keys::<6>),
        since: "3.2.0",
        summary: "Returns or stores the members within a distance of a point.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the circle, M is the total \
                     number of members",
        handler: search::georadius,
        ..Command::BLANK
    },
    Command {
        name: "georadius_ro",
        arity: -6,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "3.2.10",
        summary: "Returns the members within a distance of a point.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the circle, M is the total \
                     number of members",
        handler: search::georadius_ro,
        ..Command::BLANK
    },
    Command {
        name: "georadiusbymember",
        arity: -5,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::one(1, KeyUse::Read), store_key("STORE", 5), store_key("STOREDIST", 5)],
        find_keys: Some(find_keys::<5>),
        since: "3.2.0",
        summary: "Returns or stores the members within a distance of a member.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the circle, M is the total \
                     number of members",
        handler: search::georadiusbymember,
        ..Command::BLANK
    },
    Command {
        name: "georadiusbymember_ro",
        arity: -5,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "3.2.10",
        summary: "Returns the members within a distance of a member.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the circle, M is the total \
                     number of members",
        handler: search::georadiusbymember_ro,
        ..Command::BLANK
    },
    Command {
        name: "geosearch",
        arity: -7,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns the members inside a circle, a box or a polygon.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the shape, M is the total \
                     number of members",
        handler: search::geosearch,
        ..Command::BLANK
    },
    Command {
        name: "geosearchstore",
        arity: -8,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::one(2, KeyUse::Read)],
        since: "6.2.0",
        summary: "Stores the members inside a circle, a box or a polygon.",
        group: Group::Geo,
        complexity: "O(N+log(M)) where N is the number of members near the shape, M is the total \
                     number of members",
        handler: search::geosearchstore,
        ..Command::BLANK
    },
];

/// Finds the source and the last destination, which is the one that is written. The options begin
/// at `FROM`.
fn find_keys<const FROM: usize>(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    if args.len() < FROM {
        return false;
    }
    let (mut options, mut destination) = (args.iter().enumerate().skip(FROM), None);
    while let Some((_, keyword)) = options.next() {
        if keyword.eq_ignore_ascii_case(b"store") || keyword.eq_ignore_ascii_case(b"storedist") {
            destination = options.next().or(destination);
        }
    }
    visit(1, KeyUse::Read);
    destination.into_iter().for_each(|(at, _)| visit(at, KeyUse::Overwrite));
    true
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_last_destination_is_the_key() {
        for (options, expected) in
            [("ASC", &[1][..]), ("STORE a STORE b", &[1, 9]), ("STOREDIST store ASC", &[1, 7])]
        {
            let request = format!("GEORADIUS k 0 0 1 km {options}");
            let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
            let mut found = Vec::new();
            assert!(super::find_keys::<6>(&args, &mut |at, _| found.push(at)));
            assert_eq!(found, expected);
        }
    }
}
