//! The filters of CLIENT LIST and CLIENT KILL.
//!
//! A client must match all conditions, which are those of Valkey 9: `TYPE normal NOT-DB 0`.

use std::collections::BTreeSet;

use holdfast_store::number::parse_i64;

use crate::commands::CommandError;
use crate::engine::clients::description::flags;
use crate::engine::clients::{Client, ClientKind};
use crate::engine::core::Core;
use crate::engine::gateway::listener_of;

/// The flag letters of CLIENT LIST, including Valkey's that are never set here.
const FLAGS: &[u8] = b"AbcdeiINOPrRStTuUxMB";

/// The value of a TYPE filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Is(ClientKind),
    Listens,
}

/// One condition on a client.
#[derive(Debug)]
enum Test {
    Serial(BTreeSet<u64>),
    Address(Vec<u8>),
    LocalAddress(Vec<u8>),
    Ip(Vec<u8>),
    Kind(Kind),
    User(Vec<u8>),
    Flags(String),
    Name(Vec<u8>),
    LibName(Vec<u8>),
    LibVersion(Vec<u8>),
    Database(usize),
    Redirects(bool),
    AgeMin(i64),
    IdleMin(i64),
}

impl Test {
    fn holds(&self, core: &Core, client: &Client) -> bool {
        let at_least = |since_ms: i64, seconds: i64| (core.now_ms - since_ms) / 1000 >= seconds;
        let listens = || !listener_of(core, client).subscriptions.is_empty();
        match self {
            Test::Serial(serials) => serials.contains(&client.shown_id()),
            Test::Address(address) => client.address.as_bytes() == *address,
            Test::LocalAddress(address) => client.local_address.as_bytes() == *address,
            Test::Ip(ip) => {
                let host = client.address.rsplit_once(':').map(|(host, _)| host);
                host.is_some_and(|host| host.trim_matches(['[', ']']).as_bytes() == *ip)
            }
            Test::Kind(Kind::Listens) => listens(),
            Test::Kind(Kind::Is(kind)) => {
                let ordinary = *kind != ClientKind::Normal || !listens();
                client.kind == *kind && ordinary
            }
            Test::User(user) => client.user.name == *user,
            Test::Flags(wanted) => {
                let flags = flags(core, client);
                wanted.chars().all(|flag| flags.contains(flag))
            }
            Test::Name(name) => client.name == *name,
            Test::LibName(name) => client.lib_name == *name,
            Test::LibVersion(version) => client.lib_version == *version,
            Test::Database(db) => client.db == *db,
            Test::Redirects(wanted) => client.redirects || !wanted,
            Test::AgeMin(seconds) => at_least(client.created_ms, *seconds),
            Test::IdleMin(seconds) => at_least(client.active_ms, *seconds),
        }
    }
}

/// The conditions.
#[derive(Debug, Default)]
pub(super) struct Filter {
    /// Each condition, with false if it is negated.
    tests: Vec<(Test, bool)>,
    /// Whether the calling client is excluded. `None` uses the command's default.
    pub(super) skips_me: Option<bool>,
}

impl Filter {
    pub(super) fn by_address(address: &[u8]) -> Self {
        Self { tests: vec![(Test::Address(address.to_vec()), true)], skips_me: None }
    }

    /// Reads options in pairs; only ID has several values.
    pub(super) fn parse(core: &Core, args: &[&[u8]]) -> Result<Self, CommandError> {
        let mut filter = Self::default();
        let mut args = args;
        while let [option, value, rest @ ..] = args {
            args = rest;
            let lower = option.to_ascii_lowercase();
            let (name, holds) = match lower.strip_prefix(b"not-") {
                Some(name) => (name, false),
                None => (lower.as_slice(), true),
            };
            match name {
                b"skipme" if holds => {
                    filter.skips_me = match value.to_ascii_lowercase().as_slice() {
                        b"yes" => Some(true),
                        b"no" => Some(false),
                        _ => return Err(CommandError::SYNTAX),
                    };
                }
                b"id" => {
                    let mut serials = BTreeSet::from([serial(value)?]);
                    while let [more, rest @ ..] = args
                        && parse_i64(more).is_some()
                    {
                        serials.insert(serial(more)?);
                        args = rest;
                    }
                    filter.add(Test::Serial(serials), holds);
                }
                b"maxage" if holds => {
                    filter.add(Test::AgeMin(seconds("maxage", value)?), true);
                }
                b"idle" if holds => {
                    filter.add(Test::IdleMin(seconds("idle", value)?), true);
                }
                _ => filter.add(test(core, name, value)?, holds),
            }
        }
        if args.is_empty() { Ok(filter) } else { Err(CommandError::SYNTAX) }
    }

    /// If an option is repeated, the last one wins. ID values accumulate instead.
    fn add(&mut self, test: Test, holds: bool) {
        let kind = std::mem::discriminant(&test);
        let is_same = |(known, as_well): &&mut (Test, bool)| {
            std::mem::discriminant(known) == kind && *as_well == holds
        };
        match (self.tests.iter_mut().find(is_same), test) {
            (Some((Test::Serial(known), _)), Test::Serial(more)) => known.extend(more),
            (Some((known, _)), test) => *known = test,
            (None, test) => self.tests.push((test, holds)),
        }
    }

    /// Whether a client matches. A client that is about to be closed never does.
    pub(super) fn takes(&self, core: &Core, client: &Client) -> bool {
        !client.close_now
            && self.tests.iter().all(|(test, holds)| test.holds(core, client) == *holds)
    }
}

fn test(core: &Core, name: &[u8], value: &[u8]) -> Result<Test, CommandError> {
    let text = || String::from_utf8_lossy(value).into_owned();
    let owned = || value.to_vec();
    Ok(match name {
        b"addr" => Test::Address(owned()),
        b"laddr" => Test::LocalAddress(owned()),
        b"ip" => Test::Ip(owned()),
        b"name" => Test::Name(owned()),
        b"lib-name" => Test::LibName(owned()),
        b"lib-ver" => Test::LibVersion(owned()),
        b"type" => match value.to_ascii_lowercase().as_slice() {
            b"normal" => Test::Kind(Kind::Is(ClientKind::Normal)),
            b"slave" | b"replica" => Test::Kind(Kind::Is(ClientKind::Replica)),
            b"master" | b"primary" => Test::Kind(Kind::Is(ClientKind::Primary)),
            b"pubsub" => Test::Kind(Kind::Listens),
            _ => return Err(CommandError::text(format!("ERR Unknown client type '{}'", text()))),
        },
        b"user" => {
            if core.acl.find(value).is_none() {
                return Err(CommandError::text(format!("ERR No such user '{}'", text())));
            }
            Test::User(owned())
        }
        b"flags" => {
            if let Some(unknown) = value.iter().find(|flag| !FLAGS.contains(flag)) {
                let unknown = char::from(*unknown);
                let text = format!("ERR Unknown flags found in the provided filter: {unknown}");
                return Err(CommandError::text(text));
            }
            Test::Flags(text())
        }
        b"capa" => {
            if let Some(unknown) = value.iter().find(|capability| **capability != b'r') {
                let unknown = char::from(*unknown);
                let text = format!("ERR Unknown capa found in the provided filter: {unknown}");
                return Err(CommandError::text(text));
            }
            Test::Redirects(!value.is_empty())
        }
        b"db" => {
            let count = core.store.config().databases;
            let db = parse_i64(value);
            let db = db.ok_or(CommandError::new("ERR DB is not an integer or out of range"))?;
            let db = usize::try_from(db).ok().filter(|db| *db < count);
            Test::Database(db.ok_or_else(|| {
                let text = format!("ERR DB number should be between 0 and {}", count - 1);
                CommandError::text(text)
            })?)
        }
        _ => return Err(CommandError::SYNTAX),
    })
}

fn serial(value: &[u8]) -> Result<u64, CommandError> {
    let serial = u64::try_from(parse_i64(value).ok_or(CommandError::SYNTAX)?).ok();
    let wrong = CommandError::new("ERR client-id should be greater than 0");
    serial.filter(|serial| *serial > 0).ok_or(wrong)
}

fn seconds(name: &str, value: &[u8]) -> Result<i64, CommandError> {
    match parse_i64(value) {
        Some(seconds @ 1..) => Ok(seconds),
        Some(_) => Err(CommandError::text(format!("ERR {name} should be greater than 0"))),
        None => Err(CommandError::text(format!("ERR {name} is not an integer or out of range"))),
    }
}
