//! The state machines of source and target for the transfer of slot ownership in a migration.
//!
//! ```text
//!   source  Flowing ─ little left ─> Asking ─ durable ─> Closing ─ all sent ─> Bound ─> Over
//!           serves ........................ serves      | nobody serves ............ | MOVED
//!   target  Flowing ────────────────────────────────────────── TAKE ─> Claiming ─> owner
//! ```
//!
//! Sending TAKE *binds* the source. From then on it serves the slots again only once it knows that
//! the target has not claimed them and never will. It learns the outcome from whichever comes
//! first:
//!
//! - the cluster shows another owner;
//! - the target replies, on the migration's connection or to a query on the bus;
//! - the target is proven gone, and the source keeps the slots with an epoch that beats any
//!   unannounced claim.
//!
//! A target that has not started its claim when the source falls silent or queries the outcome
//! never starts it. The tests explore every order of crashes, broken links and messages.

/// What the source knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SourceState {
    /// Keys and changes flow; the slots are served here.
    Flowing,
    /// The same, while it is made durable, and known to this node's replicas, that the target may
    /// claim them.
    Asking,
    /// Nobody serves the slots; the last changes flow. The target may claim with up to this epoch.
    Closing(u64),
    /// "Take them" was said.
    Bound,
    /// The slots are the target's.
    Moved,
    /// They are this node's, and nothing is left of the attempt.
    Stayed,
}

/// What the source hears.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceEvent {
    /// Little is left to send.
    NearlyDone,
    /// It is durable and known to the replicas that the target may claim, with at most this epoch.
    MayLeave(u64),
    /// The cluster value does not want that now.
    MayNot,
    /// Every change has been sent.
    AllSent,
    /// The target takes the last of them so slowly that clients should not wait for it.
    TooSlow,
    /// The target has not claimed and has forgotten the order, but not what it received.
    NotNow,
    /// The target will never claim by this order.
    Void,
    /// Nobody knows what became of the order.
    Silence,
    /// The target is gone for good, and nobody has heard a claim.
    Gone,
    /// The slots are kept, durably, with an epoch above the target's.
    Kept,
    /// Another node owns the slots.
    Claimed,
    /// The connection broke, or somebody cancelled.
    GiveUp,
}

/// What the source does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Go on.
    Nothing,
    /// Make durable that the target may claim.
    AskLeave,
    /// Serve the slots no longer.
    Close,
    /// Send the order to take them, with the highest epoch.
    SayTake(u64),
    /// Ask the target by the bus what became of the order.
    AskOutcome,
    /// Take an epoch above the target's.
    Keep,
    /// Serve them again, then take back the leave.
    Open,
    /// Take back the leave.
    Revoke,
}

impl SourceState {
    /// True while the slots are not served here although they may still be this node's.
    #[cfg(test)]
    fn is_closed(self) -> bool {
        matches!(self, Self::Closing(_) | Self::Bound)
    }

    /// Takes news and tells what follows.
    pub fn on(&mut self, news: SourceEvent) -> Step {
        let (next, step) = match (*self, news) {
            (Self::Stayed, _) => (Self::Stayed, Step::Nothing),
            (_, SourceEvent::Claimed) => (Self::Moved, Step::Nothing),
            (Self::Flowing, SourceEvent::NearlyDone) => (Self::Asking, Step::AskLeave),
            (Self::Flowing, SourceEvent::GiveUp) => (Self::Stayed, Step::Nothing),
            (Self::Asking, SourceEvent::MayLeave(epoch_max)) => {
                (Self::Closing(epoch_max), Step::Close)
            }
            (Self::Asking, SourceEvent::MayNot) => (Self::Flowing, Step::Nothing),
            (Self::Asking, SourceEvent::GiveUp) => (Self::Stayed, Step::Revoke),
            (Self::Closing(epoch_max), SourceEvent::AllSent) => {
                (Self::Bound, Step::SayTake(epoch_max))
            }
            (Self::Closing(_), SourceEvent::GiveUp) => (Self::Stayed, Step::Open),
            (Self::Closing(_), SourceEvent::TooSlow) => (Self::Flowing, Step::Open),
            (Self::Bound, SourceEvent::NotNow) => (Self::Flowing, Step::Open),
            (Self::Bound, SourceEvent::Void | SourceEvent::Kept) => (Self::Stayed, Step::Open),
            (Self::Bound, SourceEvent::Gone) => (Self::Bound, Step::Keep),
            // It is too late to give up.
            (Self::Bound, SourceEvent::Silence | SourceEvent::GiveUp) => {
                (Self::Bound, Step::AskOutcome)
            }
            (stage, _) => (stage, Step::Nothing),
        };
        *self = next;
        step
    }
}

/// What the target knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TargetState {
    /// Keys and changes flow.
    Flowing,
    /// The claim is on its way to the disk, or known to the cluster already.
    Claiming,
}

/// What becomes of slots whose source fell silent or asks for the outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// What came is dropped; no claim will be made.
    Drop,
    /// A claim is being made: nobody knows yet.
    Wait,
}

impl TargetState {
    /// TAKE: true when a claim is to be made.
    pub fn take(&mut self) -> bool {
        std::mem::replace(self, Self::Claiming) == Self::Flowing
    }

    /// The cluster value refused the claim, and has changed nothing.
    pub fn refused(&mut self) {
        *self = Self::Flowing;
    }

    /// The source's connection is gone, or the source asks by the bus.
    pub fn abandoned(self) -> Verdict {
        match self {
            Self::Flowing => Verdict::Drop,
            Self::Claiming => Verdict::Wait,
        }
    }
}

#[cfg(test)]
mod tests;
