//! Finds the large strings that the requests within a batch or a replayed transaction would copy,
//! because a snapshot holds them. Neither can wait half-way.

use std::collections::BTreeSet;

use holdfast_types::integer::parse_u64;
use holdfast_wire::resp::request::{Limits, Parser, Step};

use super::backpressure::changed_string;
use super::input::with_args;
use crate::engine::core::Core;

/// A longer request that spans two parts of a batch is not worth a copy to look at.
const JOINED_BYTES_MAX: usize = 1 << 20;

/// Follows requests without running them.
pub(super) struct Copies {
    db: usize,
    pub(super) keys: BTreeSet<(usize, Vec<u8>)>,
}

impl Copies {
    pub(super) fn from_database(db: usize) -> Self {
        Self { db, keys: BTreeSet::new() }
    }

    pub(super) fn add_request(&mut self, core: &Core, args: &[&[u8]]) {
        let Some(command) = core.commands.find_request(args) else { return };
        if command.name == "select" {
            self.db = args.get(1).and_then(|db| parse_u64(db)).map_or(self.db, |db| db as usize);
        } else if let Some(key) = changed_string(command, args)
            && core.store.retained_by_copy(self.db, key).is_some()
        {
            self.keys.insert((self.db, key.to_vec()));
        }
    }

    /// Adds a batch of which `start` has arrived earlier.
    pub(super) fn add_batch(&mut self, core: &Core, start: &[u8], rest: &[u8]) {
        match self.add_complete(core, start) {
            [] => _ = self.add_complete(core, rest),
            torn if torn.len() > JOINED_BYTES_MAX => {}
            torn => _ = self.add_complete(core, &[torn, rest].concat()),
        }
    }

    /// Returns what follows the last complete request.
    fn add_complete<'a>(&mut self, core: &Core, input: &'a [u8]) -> &'a [u8] {
        let (mut parser, mut at) = (Parser::new(), 0);
        let limits = Limits::authenticated(input.len());
        while let Ok(Step::Request { end }) = parser.next(input, at, &limits) {
            with_args(input, parser.args(), |args| self.add_request(core, args));
            at = end;
        }
        input.get(at..).unwrap_or_default()
    }
}
