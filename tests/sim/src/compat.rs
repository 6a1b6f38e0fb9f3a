//! Paths that were public in 0.1.0 and have since been renamed. New code must not use them.

#![allow(missing_docs, reason = "aliases only")]

pub use crate::scenario::simulate as live;
pub use crate::{cloned_volume as twins, liveness as stages, migration as moves};

pub mod dice {
    pub use crate::rng::SimRng as Dice;
}

pub mod life {
    pub use crate::scenario::{Failure, HEAL_TIMEOUTS_MAX, SAFETY_PHASE_MS, simulate as live};
}

pub mod lists {
    pub use crate::acked_writes::{Acknowledged as Truth, Lists, bits};
}
