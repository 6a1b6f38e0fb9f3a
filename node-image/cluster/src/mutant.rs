//! Deliberate protocol bugs. `tests/sim` must detect each one, which validates its checkers.
//!
//! They are compiled in only with debug assertions or the `mutants` feature.

use crate::config::Config;

/// A node with one of these breaks an invariant sooner or later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Forgets that it voted in this epoch.
    VotesTwice,
    /// Sends votes and claims before they are durable.
    SendsBeforePersist,
    /// Never persists its vote.
    ForgetsItsVote,
    /// Wins with one vote less than the majority.
    WinsWithoutMajority,
    /// Accepts a claim with an older config epoch.
    BelievesOldEpochs,
    /// Remains the owner after a newer claim took all its slots.
    KeepsItsSlots,
    /// Grants a lease to any requester, even before another node's lease has expired.
    GrantsToEverybody,
    /// Grants right after its start, when it does not know what it granted before.
    GrantsAtOnce,
    /// Serves its slots after it restarts without its data.
    NeverLame,
    /// Runs for election without a copy of the data.
    StandsWithoutCopy,
    /// Treats its former shard's data as a copy of its current shard's.
    TakesOldDataAlong,
    /// Marks a node FAIL on its own suspicion alone.
    AccusesAlone,
    /// Counts its own stalls as the silence of other nodes.
    BlamesItsOwnNap,
    /// Runs for election once and waits for votes forever.
    NeverAsksAgain,
    /// Trusts both of two processes that share a node id.
    HearsEveryLife,
    /// Reports that it has not claimed slots although it has.
    DeniesItsClaim,
    /// Runs for election without knowing the outcome of its primary's slot migration.
    IgnoresPromises,
    /// Needs only the newest set of voters during a change.
    CountsOnlyNewVoters,
    /// Needs only the oldest set of voters during a change.
    CountsOnlyOldVoters,
    /// Votes for, and grants leases to, a node that lacks one of its voter sets.
    IgnoresOutdatedVoters,
    /// Never persists its voter sets.
    ForgetsItsVoters,
    /// Retires voters that can still elect a node that missed the change.
    RetiresUnfencedVoters,
    /// Relies on new voters before they know who owns the slots.
    TrustsNewVoters,
    /// Retires voters without the confirmation of the other owners.
    RetiresVotersAlone,
    /// Returns the votes to the primaries while a data node is away.
    ForgetsAbsentNodes,
    /// Continues an election after some of its voters were retired.
    KeepsVotesOfRetiredEpoch,
    /// Grants a lease to a successor whose claim is not on its disk.
    GrantsBeforePersist,
    /// Commits without its own fsync.
    CommitsBeforeFsync,
    /// Commits without a member that is disconnected.
    SkipsAbsentMember,
    /// Counts the log that it restarts or is promoted with as committed.
    TrustsRecoveredTail,
    /// Serves in durable mode without a lease.
    ReadsWithoutLease,
    /// Stops waiting for a member before the record without it is agreed.
    DropsBeforeAgreement,
    /// Adds a replica to the in-sync set without waiting for it first.
    JoinsWithoutWaiting,
    /// Commits with fewer copies than configured.
    IgnoresMinCopies,
    /// Becomes primary by its own copy of the record, without a new one.
    WinsOnStaleRecord,
    /// Agrees on a record with one witness less than the majority.
    AgreesWithoutMajority,
    /// Proposes its own record although another may have been agreed.
    IgnoresEarlierProposal,
    /// Answers a proposal before its vote is durable.
    AcceptsBeforePersist,
    /// Cannot agree among the members alone.
    NeedsLostWitnesses,
    /// Keeps its witnesses when the voters change.
    KeepsOldWitnesses,
    /// Stays a member after it restarts without its data, or with older data.
    StaysMemberWithoutData,
    /// Takes a full sync while it has a copy ID.
    ResyncsAsMember,
    /// Discards its copy ID for a full sync while the record still lists it.
    LeavesUnasked,
    /// Acknowledges to a primary that its record does not name.
    AcknowledgesAnyPrimary,
    /// Serves imported slots before its record has them.
    ServesUnrecordedSlots,
    /// Takes its slots from gossip instead of the record when it is promoted.
    IgnoresRecordedSlots,
    /// Serves slots that its predecessor allowed another shard to claim.
    ForgetsHandoffs,
    /// Gives up recorded slots to a claim that no record supports.
    YieldsToAnyClaim,
    /// Keeps the ID of a copy in memory over a crash.
    KeepsCopyOverRestart,
    /// Counts a copy as stored before its file has what it acknowledged from memory.
    StoresCopyEarly,
    /// Goes on without a member before it has heard from all of them.
    RecoversWithoutMembers,
    /// Goes on without a member, and does not record that.
    HidesLoss,
}

impl Mutant {
    /// The mutants of elections and leases among primaries.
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

    /// The mutants that need a cluster with arbiters.
    pub const OF_ARBITERS: [Self; 10] = [
        Self::CountsOnlyNewVoters,
        Self::CountsOnlyOldVoters,
        Self::IgnoresOutdatedVoters,
        Self::ForgetsItsVoters,
        Self::RetiresUnfencedVoters,
        Self::TrustsNewVoters,
        Self::RetiresVotersAlone,
        Self::ForgetsAbsentNodes,
        Self::KeepsVotesOfRetiredEpoch,
        Self::GrantsBeforePersist,
    ];

    /// The mutants of durable mode.
    pub const OF_DURABLE_MODE: [Self; 21] = [
        Self::CommitsBeforeFsync,
        Self::SkipsAbsentMember,
        Self::TrustsRecoveredTail,
        Self::ReadsWithoutLease,
        Self::DropsBeforeAgreement,
        Self::JoinsWithoutWaiting,
        Self::IgnoresMinCopies,
        Self::WinsOnStaleRecord,
        Self::AgreesWithoutMajority,
        Self::IgnoresEarlierProposal,
        Self::AcceptsBeforePersist,
        Self::NeedsLostWitnesses,
        Self::KeepsOldWitnesses,
        Self::StaysMemberWithoutData,
        Self::ResyncsAsMember,
        Self::LeavesUnasked,
        Self::AcknowledgesAnyPrimary,
        Self::ServesUnrecordedSlots,
        Self::IgnoresRecordedSlots,
        Self::ForgetsHandoffs,
        Self::YieldsToAnyClaim,
    ];

    /// The mutants that need copies in memory.
    pub const OF_REPLICATED_MODE: [Self; 4] = [
        Self::KeepsCopyOverRestart,
        Self::StoresCopyEarly,
        Self::RecoversWithoutMembers,
        Self::HidesLoss,
    ];
}

impl Mutant {
    /// False in a build that ships, which therefore has none of these bugs in its code.
    pub const ARE_COMPILED: bool = cfg!(any(debug_assertions, feature = "mutants"));
}

impl Config {
    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        Mutant::ARE_COMPILED && self.mutant == Some(mutant)
    }
}
