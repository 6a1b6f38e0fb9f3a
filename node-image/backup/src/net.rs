//! Connections to nodes and to the sources of an import.

mod connection;
mod keepalive;
mod lineage;
mod nodes;
mod refusal;
pub(crate) mod topology;

pub(crate) use connection::{Connection, READ_BYTES, Sockets, Tls, text};
pub(crate) use lineage::sum_of;
pub(crate) use nodes::{NOT_SERVING, Nodes};
pub(crate) use refusal::Refusal;

use holdfast_wire::resp::request::{Limits, Parser, Step};

use crate::error::{Reason, Result};
use crate::memory::{self, STEP_BYTES};

/// Reads a password. It is read for each connection, because its Secret can change.
pub(crate) fn read_password(path: &str) -> Result<String> {
    holdfast_node::config::file::read_secret(path.as_ref())
        .map_err(|error| Reason::InvalidSettings.error(format!("failed to read {path}: {error}")))
}

/// 16 random bytes in hexadecimal.
pub(crate) fn random_id() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Reason::InvalidSettings.error(error))?;
    Ok(holdfast_node::config::secrets::hex(&bytes))
}

/// Splits a replication stream into requests.
#[derive(Default)]
pub(crate) struct Requests {
    input: Vec<u8>,
    parser: Parser,
}

impl Requests {
    /// Visits the arguments and the bytes of each request that is now complete.
    pub(crate) fn feed(
        &mut self,
        bytes: &[u8],
        mut visit: impl FnMut(&[&[u8]], &[u8]) -> Result,
    ) -> Result {
        if self.input.len() + bytes.len() > STEP_BYTES {
            // Whoever takes a request copies it.
            let purpose = || "a write in the replication stream".to_owned();
            memory::check(self.input.len() + bytes.len(), purpose)?;
        }
        self.input.extend_from_slice(bytes);
        let (input, limits) = (&self.input, Limits::authenticated(usize::MAX >> 1));
        let (mut at, mut args) = (0, Vec::new());
        loop {
            args.clear();
            let end = match self.parser.next(input, at, &limits) {
                Ok(Step::Incomplete) => break,
                Ok(Step::Request { end }) => {
                    args.extend(self.parser.args().iter().filter_map(|arg| input.get(arg.clone())));
                    end
                }
                Ok(Step::Inline { words: argv, end }) if argv.is_empty() => end,
                _ => {
                    return Reason::CorruptObject
                        .fail("the replication stream has an invalid request");
                }
            };
            visit(&args, input.get(at..end).unwrap_or_default())?;
            at = end;
        }
        if at > 0 {
            self.input = self.input.split_off(at);
        }
        Ok(())
    }
}
