//! Deliberate protocol bugs. `tests/sim` must detect each one, which validates its checkers.
//!
//! Without the `mutants` feature they are compiled out.

use crate::config::Config;

/// A node with one of these breaks an invariant sooner or later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Forgets that it voted in this epoch.
    VotesTwice,
    /// Sends votes and claims before they are durable.
    SendsBeforePersist,
    /// Never writes down that it voted.
    ForgetsItsVote,
    /// Wins with one vote less than the majority.
    WinsWithoutMajority,
    /// Takes a claim of an older configuration epoch for a newer one.
    BelievesOldEpochs,
    /// Goes on as the owner when a newer claim took all its slots.
    KeepsItsSlots,
    /// Grants a lease to whoever asks, also while another one's has not run out.
    GrantsToEverybody,
    /// Grants right after its start, when it does not know what it granted before.
    GrantsAtOnce,
    /// Serves what it has when it comes back without its data.
    NeverLame,
    /// Stands for election without a copy of the data.
    StandsWithoutCopy,
    /// Takes the data of the shard that it has left for a copy of the present one's.
    TakesOldDataAlong,
    /// Takes its own suspicion for the majority's.
    AccusesAlone,
    /// Takes the time in which it slept itself for the silence of others.
    BlamesItsOwnNap,
    /// Stands once and waits for votes for ever.
    NeverAsksAgain,
    /// Believes each of two processes that have one id.
    HearsEveryLife,
    /// Says that it has not taken slots although it has.
    DeniesItsClaim,
    /// Stands for election without knowing what became of slots that its primary gave away.
    IgnoresPromises,
}

impl Mutant {
    /// Every one.
    pub const ALL: [Self; 17] = [
        Self::VotesTwice,
        Self::SendsBeforePersist,
        Self::ForgetsItsVote,
        Self::WinsWithoutMajority,
        Self::BelievesOldEpochs,
        Self::KeepsItsSlots,
        Self::GrantsToEverybody,
        Self::GrantsAtOnce,
        Self::NeverLame,
        Self::StandsWithoutCopy,
        Self::TakesOldDataAlong,
        Self::AccusesAlone,
        Self::BlamesItsOwnNap,
        Self::NeverAsksAgain,
        Self::HearsEveryLife,
        Self::DeniesItsClaim,
        Self::IgnoresPromises,
    ];
}

impl Config {
    /// True when this node has that fault.
    #[cfg(feature = "mutants")]
    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// True when this node has that fault: never.
    #[cfg(not(feature = "mutants"))]
    pub(crate) fn is(&self, _: Mutant) -> bool {
        false
    }
}
