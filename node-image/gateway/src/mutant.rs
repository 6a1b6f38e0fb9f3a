//! Deliberate bugs. `tests/sim` must detect each one, which validates its checkers.
//!
//! They are compiled in only with debug assertions or the `mutants` feature.

use crate::shared::Settings;

/// A gateway with one of these breaks an invariant sooner or later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Sends a write again although it may have run.
    RetriesSentWrite,
    /// Sends a request by a new route while an earlier one is under way on the old route.
    OvertakesRetry,
    /// Continues a blocked pop elsewhere although its node has reported it as woken.
    IgnoresWoken,
    /// Routes EXEC by its keys, and not to the stream that has its WATCH.
    IgnoresLostWatch,
    /// Leaves the blocked command of a client that has ended on its node.
    PopsAfterEnd,
    /// Takes replies from the nodes for a client that does not read.
    GrantsEndlessCredit,
    /// Keeps a subscriber although the messages that it had not read are lost.
    DropsUnreadOutput,
    /// Delivers the messages of a slot's new owner before the backlog on its former one.
    OvertakesBacklog,
    /// Leaves the output of a slow client on a node that is about to exit.
    AbandonsBacklog,
}

impl Mutant {
    /// False in a build that ships, which therefore has none of these bugs in its code.
    pub(crate) const ARE_COMPILED: bool = cfg!(any(debug_assertions, feature = "mutants"));
}

impl Settings {
    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        Mutant::ARE_COMPILED && self.mutant == Some(mutant)
    }
}
