//! Deliberate bugs that only tests can switch on, to prove that their checks would find them.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutant {
    KeepsMovedKeys,
    CrossesAFork,
    SkipsASegment,
    TrustsItsClaim,
    DeletesWithoutProof,
    AppliesTwice,
    AppliesMovedDeletions,
}

#[cfg(test)]
thread_local! {
    pub(crate) static ACTIVE: std::cell::Cell<Option<Mutant>> = std::cell::Cell::default();
}

impl Mutant {
    pub(crate) fn is_active(self) -> bool {
        #[cfg(test)]
        let active = ACTIVE.get();
        #[cfg(not(test))]
        let active = None;
        active == Some(self)
    }
}
