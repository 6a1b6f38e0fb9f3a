//! The agent's errors. Each has a reason that becomes that of a condition.

use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_store::rdb::{Problem, RdbError};
use holdfast_wire::backup_agent::Failure;

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

/// The kinds of errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    AccessDenied,
    AgentTooSmall,
    AwaitingArchive,
    AwaitingPromotion,
    BackupNotFound,
    BucketNotFound,
    ClusterUnavailable,
    ContentMismatch,
    CorruptObject,
    Diverged,
    FollowsItself,
    InvalidSettings,
    MissingObject,
    OutsideWindow,
    SourceChanged,
    SourceLostData,
    SourceUnavailable,
    StoreFull,
    StoreUnavailable,
    TargetTooSmall,
    UnsupportedData,
}

impl Reason {
    /// The released name, which a rename of the variant must not change.
    fn name(self) -> &'static str {
        match self {
            Self::AccessDenied => "AccessDenied",
            Self::AgentTooSmall => "AgentTooSmall",
            Self::AwaitingArchive => "AwaitingArchive",
            Self::AwaitingPromotion => "AwaitingPromotion",
            Self::BackupNotFound => "BackupNotFound",
            Self::BucketNotFound => "BucketNotFound",
            Self::ClusterUnavailable => "ClusterUnavailable",
            Self::ContentMismatch => "ContentMismatch",
            Self::CorruptObject => "CorruptObject",
            Self::Diverged => "Diverged",
            Self::FollowsItself => "FollowsItself",
            Self::InvalidSettings => "InvalidSettings",
            Self::MissingObject => "MissingObject",
            Self::OutsideWindow => "OutsideWindow",
            Self::SourceChanged => "SourceChanged",
            Self::SourceLostData => "SourceLostData",
            Self::SourceUnavailable => "SourceUnavailable",
            Self::StoreFull => "StoreFull",
            Self::StoreUnavailable => "StoreUnavailable",
            Self::TargetTooSmall => "TargetTooSmall",
            Self::UnsupportedData => "UnsupportedData",
        }
    }

    pub(crate) fn error(self, message: impl std::fmt::Display) -> Error {
        Error { reason: self, message: message.to_string() }
    }

    pub(crate) fn fail<T>(self, message: impl std::fmt::Display) -> Result<T> {
        Err(self.error(message))
    }

    /// Whether another attempt may succeed without the user's help.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::ClusterUnavailable | Self::SourceUnavailable | Self::StoreUnavailable)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Error {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn of_search(error: holdfast_types::Error) -> Self {
        let why = error.0.trim_start_matches("ERR ");
        Reason::UnsupportedData.error(format!(
            "failed to read the search definitions: {why}; use the node image that wrote them"
        ))
    }

    pub(crate) fn of_rdb(origin: &str, error: &RdbError) -> Self {
        match error.problem {
            Problem::Type { .. } | Problem::Content(_) => Reason::UnsupportedData
                .error(format!("{origin}: {error}; remove that data at the source")),
            Problem::Version(_) => Reason::UnsupportedData
                .error(format!("{origin}: {error}; export the data with Redis or Valkey")),
            _ => Reason::CorruptObject.error(format!("{origin}: {error}")),
        }
    }
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        Self { reason: error.reason.name().to_owned(), message: format!("{:.900}", error.message) }
    }
}

/// A panic ends the process (`cli.rs`), so no lock is ever seen poisoned.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
