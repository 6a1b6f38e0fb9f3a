//! Aliases that keep the public paths of release 0.1.0 compiling. New code must not use them.
//!
//! Each module here is re-exported, hidden from the documentation, by the module of the same name.

pub(crate) mod root {
    #[cfg(feature = "client")]
    pub use crate::controller::reconcile;
    pub use crate::internal::facts as observed;
    #[cfg(feature = "client")]
    pub use crate::runtime::{self as world, link, logging as log, metrics, terminal};
}

pub(crate) mod validate {
    pub use crate::internal::validate::{DefaultImage as OpenImage, validate_partially as sift};
}

pub(crate) mod plan {
    pub use crate::internal::plan::plan_for_invalid_spec as rescue;
}

pub(crate) mod resources {
    pub use crate::api::SecretPurpose;
}

pub(crate) mod facts {
    pub use crate::internal::resources::PasswordDigest;
}

#[cfg(feature = "client")]
pub(crate) mod observe {
    pub use crate::internal::observe::{ClusterHistory as Memory, Observation as Seen};

    /// Now `runtime::cache`.
    pub mod watch {
        pub use crate::runtime::cache::{Cache as Shelf, Caches as Shelves, *};
    }
}

#[cfg(feature = "client")]
pub(crate) mod act {
    pub use crate::internal::act::{PublishState as Told, publish as tell};
    pub use crate::runtime::events::Events;
}

#[cfg(feature = "client")]
pub(crate) mod effect {
    pub use crate::internal::act::effect::{NodeCommand as Order, effects_of as in_words};
}

#[cfg(feature = "client")]
pub(crate) mod runtime {
    pub use crate::runtime::OperatorContext as World;
}

#[cfg(feature = "client")]
pub(crate) mod controller {
    pub use crate::runtime::lease::{Leadership, LeaseError, LeaseSettings, acquire};
}

#[cfg(feature = "local")]
pub(crate) mod local {
    /// Now `local::bootstrap`.
    pub mod world {
        pub use crate::local::bootstrap::{
            empty_store, reset_pods as forget_lives, seed_objects as furnish,
        };
    }
}

#[cfg(feature = "local")]
pub(crate) mod http {
    pub use crate::local::http::Server as Door;
}

#[cfg(feature = "local")]
pub(crate) mod progress {
    pub use crate::local::progress::current as look;
}
