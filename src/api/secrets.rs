//! The names and keys of the Secrets that the operator generates for a cluster.

use serde::Serialize;

/// What a Secret is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum SecretPurpose {
    /// `<name>-default-user`, key `password`: what clients log in with.
    DefaultUser,
    /// `<name>-internal`, key `control-password`: what the operator logs in with.
    Internal,
}

impl SecretPurpose {
    /// Both.
    pub const ALL: [Self; 2] = [Self::DefaultUser, Self::Internal];

    /// The Secret's name for a cluster of this name.
    pub fn secret_name(self, cluster: &str) -> String {
        match self {
            Self::DefaultUser => format!("{cluster}-default-user"),
            Self::Internal => format!("{cluster}-internal"),
        }
    }

    /// The key that holds the password.
    pub fn key(self) -> &'static str {
        match self {
            Self::DefaultUser => "password",
            Self::Internal => "control-password",
        }
    }
}
