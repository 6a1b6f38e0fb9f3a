//! Splits a replication or migration stream into requests.
//!
//! A stream is one long pipeline, and is read like a client's: several requests ahead, with their
//! keys prefetched together.

use holdfast_wire::resp::request::{Ahead, Limits, Parser, Step};

use super::input::with_args;
use super::prefetch;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// The bytes of a stream, and how many of them have been consumed.
pub(crate) struct Stream<'a> {
    /// The client whose database is used for prefetching keys.
    pub client: ClientId,
    pub input: &'a [u8],
    /// Remembers the progress through a partly received request.
    pub parser: &'a mut Parser,
    pub at: &'a mut usize,
}

impl Stream<'_> {
    /// Calls `call` with the arguments and raw bytes of each complete request, until an error.
    pub(crate) fn run(
        &mut self,
        core: &mut Core,
        mut call: impl FnMut(&mut Core, &[&[u8]], &[u8]) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let (input, limits) = (self.input, Limits::authenticated(usize::MAX >> 1));
        let mut next = Ahead::default();
        loop {
            let begin = *self.at;
            let raw = |end| input.get(begin..end).unwrap_or_default();
            if next.is_empty() && self.parser.is_fresh() {
                let db = core.clients.get(self.client).map_or(0, |client| client.db);
                prefetch::read(core, db, input, begin, &limits, &mut next);
            }
            if let Some((ranges, end)) = next.give() {
                with_args(input, ranges, |args| call(core, args, raw(end)))?;
                *self.at = end;
                continue;
            }
            *self.at = match self.parser.next(input, begin, &limits) {
                Ok(Step::Incomplete) => return Ok(()),
                Ok(Step::Request { end }) => {
                    with_args(input, self.parser.args(), |args| call(core, args, raw(end)))?;
                    end
                }
                Ok(Step::Inline { words: argv, end }) => {
                    call(core, &argv.iter().map(Vec::as_slice).collect::<Vec<_>>(), raw(end))?;
                    end
                }
                Err(error) => return Err(CommandError::text(format!("ERR {error}"))),
            };
        }
    }
}
