//! What Holdfast's own crates share beyond the public API.

pub mod roster;
pub mod top;

use serde::{Deserialize, Serialize};

pub use crate::gateway::mark::Mark;
use crate::state::NodeState;

/// How many vectors writers may add to the queue of one index's graphs. A queue of this length adds
/// little to a query.
pub const VECTOR_BACKLOG_MAX: usize = 2048;

/// An index build has stalled after this long without progress. Writes can outpace one for ever.
pub const INDEX_STALL_MS: u64 = 300_000;

/// A request that only streams have. Its arguments are commands, each after its number of
/// arguments. It runs none, and answers `+OK` or the first `NOPERM`.
pub const CHECK_PERMISSIONS: &[u8] = b"_permissions";

/// Takes the first command from the arguments of [`CHECK_PERMISSIONS`]. `None` if it is malformed.
pub fn take_command<'a>(args: &mut &'a [&'a [u8]]) -> Option<&'a [&'a [u8]]> {
    let count: usize = str::from_utf8(args.split_off_first()?).ok()?.parse().ok()?;
    args.split_off(..count).filter(|command| !command.is_empty())
}

/// The low byte of a lease packet's flags. Nodes before 0.4.0 send 0 and ignore it.
const LEASE_FLAGS_AT: usize = 11;

/// Records in a lease packet whether its sender is settled: without clients and without trouble.
pub fn mark_settled(frame: &mut [u8], is_settled: bool) {
    frame.get_mut(LEASE_FLAGS_AT).into_iter().for_each(|flags| *flags |= u8::from(is_settled));
}

/// Reads the flag of [`mark_settled`].
pub fn is_from_settled(frame: &[u8]) -> bool {
    frame.get(LEASE_FLAGS_AT).is_some_and(|flags| flags & 1 != 0)
}

/// The clients that a node has closed or refused since its start, or since `CONFIG RESETSTAT`.
///
/// It is the member `closedClients` of the reply, unless all counts are 0. It is no field of
/// [`NodeState`], because programs may build that with a literal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ClosedClients {
    /// Closed at `maxmemory-clients`, or near the memory limit.
    pub evicted: u64,
    /// Closed for their pending output. This includes replicas.
    pub output: u64,
    /// Closed at `client-query-buffer-limit`.
    pub input: u64,
    /// Refused at `maxclients`, or for lack of memory.
    pub refused: u64,
}

impl ClosedClients {
    /// The whole reply of a node with this state.
    pub fn beside(self, state: &NodeState) -> impl Serialize {
        #[derive(Serialize)]
        struct Reply<'a> {
            #[serde(flatten)]
            state: &'a NodeState,
            #[serde(rename = "closedClients", skip_serializing_if = "Option::is_none")]
            closed: Option<ClosedClients>,
        }
        Reply { state, closed: (self != Self::default()).then_some(self) }
    }
}
