//! Aliases that keep the public paths of release 0.1.0 compiling. New code must not use them.
//!
//! Each module here is re-exported, hidden from the documentation, by the module of the same name.

pub(crate) mod root {
    #[cfg(feature = "client")]
    pub use crate::controller::reconcile;
    pub use crate::facts as observed;
    #[cfg(feature = "client")]
    pub use crate::runtime::{self as world, link, logging as log, metrics, terminal};
}

pub(crate) mod resources {
    pub use crate::api::SecretPurpose;
}

pub(crate) mod facts {
    pub use crate::resources::PasswordDigest;
}

#[cfg(feature = "client")]
pub(crate) mod observe {
    pub use crate::runtime::cache as watch;
}

#[cfg(feature = "client")]
pub(crate) mod act {
    pub use crate::runtime::events::Events;
}

#[cfg(feature = "client")]
pub(crate) mod controller {
    pub use crate::runtime::lease::{Leadership, LeaseError, LeaseSettings, acquire};
}

#[cfg(feature = "local")]
pub(crate) mod local {
    pub use crate::local::bootstrap as world;
}
