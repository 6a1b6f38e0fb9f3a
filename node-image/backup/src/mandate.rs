//! Whether this agent is the one that the operator wants.
//!
//! The agent of a lost Kubernetes node may go on running beside its replacement. The operator
//! instructs only the current pod, so recent instructions are the proof. A request for the state is
//! none: the operator also sends those while it applies no edits, such as a longer retention.

const MANDATE_MS: i64 = 60_000;
/// The operator asks every 15 seconds, so it gets two chances to renew a mandate.
const RENEWAL_MS: u64 = 25_000;

/// A reading of the clock.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Moment {
    pub(crate) now_ms: i64,
    /// When the operator last sent instructions.
    pub(crate) contact_ms: Option<i64>,
}

impl Moment {
    pub(crate) fn has_mandate(self) -> bool {
        self.contact_ms.is_some_and(|at_ms| self.now_ms.abs_diff(at_ms) < MANDATE_MS as u64)
    }

    pub(crate) fn is_renewal_due(self) -> bool {
        self.contact_ms.is_none_or(|at_ms| self.now_ms.abs_diff(at_ms) >= RENEWAL_MS)
    }

    pub(crate) fn with_mandate_if(self, is_valid: bool) -> Self {
        Self { contact_ms: self.contact_ms.filter(|_| is_valid), ..self }
    }

    pub(crate) fn has_mandate_since(self, at_ms: i64) -> bool {
        self.has_mandate() && self.contact_ms > Some(at_ms)
    }
}
