//! The kinds of error reply that the node tells apart.
//!
//! A reply that comes from another node, or has passed through a script, is only RESP text. Its
//! start is therefore protocol, like the codes of Redis, and is interpreted here.

/// What an error reply means to the code that receives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyKind {
    /// The slot is not served here at present.
    Misrouted,
    Ask,
    TryAgain,
    /// A replica sends the client to its primary.
    Redirect,
    /// The node is loading, or is a replica.
    Unavailable,
    /// No node of the cluster takes writes.
    Standby,
    Unauthenticated,
    Forbidden,
    CannotSave,
    /// `maxmemory` was exceeded before the command began.
    OverMaxmemory,
    /// The command itself would exceed a limit.
    LacksMemory,
    UnknownCommand,
    /// An argument or a payload that the node does not understand.
    UnknownForm,
    UnknownDatabase,
    NoLibrary,
    NameTaken,
    /// A migration's target has not claimed the slots.
    ClaimRefused,
    /// Its claim may still take effect.
    ClaimOpen,
    /// The target of FAILOVER has taken over before.
    AlreadyPrimary,
    Other,
}

/// A primary's reply to PSYNC FAILOVER.
pub(crate) const IS_PRIMARY: &str = "ERR PSYNC FAILOVER can't be sent to a master.";

/// The first match counts.
const STARTS: &[(ReplyKind, &[&str])] = &[
    (ReplyKind::Misrouted, &["MOVED ", "CLUSTERDOWN ", "CROSSSLOT "]),
    (ReplyKind::Ask, &["ASK "]),
    (ReplyKind::TryAgain, &["TRYAGAIN"]),
    (ReplyKind::Redirect, &["REDIRECT "]),
    (ReplyKind::Standby, &["READONLY You can't write against a standby"]),
    (ReplyKind::Unavailable, &["LOADING ", "READONLY ", "MASTERDOWN "]),
    (ReplyKind::Unauthenticated, &["NOAUTH", "ERR operation not permitted"]),
    (ReplyKind::Forbidden, &["NOPERM"]),
    (ReplyKind::CannotSave, &["MISCONF"]),
    (ReplyKind::OverMaxmemory, &["OOM command not allowed"]),
    (ReplyKind::LacksMemory, &["OOM "]),
    (ReplyKind::UnknownCommand, &["ERR unknown"]),
    (ReplyKind::UnknownForm, &["ERR syntax error", "ERR unsupported unit provided"]),
    (ReplyKind::UnknownForm, &["ERR DUMP payload version", "ERR Bad data format"]),
    (ReplyKind::UnknownDatabase, &["ERR DB index is out of range"]),
    (ReplyKind::NoLibrary, &["ERR Library not found"]),
    (ReplyKind::ClaimRefused, &["NOTNOW"]),
    (ReplyKind::ClaimOpen, &["UNSURE"]),
    (ReplyKind::AlreadyPrimary, &[IS_PRIMARY]),
];

impl ReplyKind {
    /// The kind of an error's text, which has no leading `-`.
    pub(crate) fn of(text: &[u8]) -> Self {
        let matches = |starts: &[&str]| starts.iter().any(|it| text.starts_with(it.as_bytes()));
        match STARTS.iter().find(|(_, starts)| matches(starts)) {
            Some((kind, _)) => *kind,
            None if text.ends_with(b"already exists") => Self::NameTaken,
            None => Self::Other,
        }
    }

    /// The same for an encoded reply. `None` if it is no error.
    pub(crate) fn of_encoded(reply: &[u8]) -> Option<Self> {
        reply.strip_prefix(b"-").map(Self::of)
    }

    /// The node lacks the command, or forbids it by an ACL.
    pub(crate) fn is_disabled(self) -> bool {
        matches!(self, Self::UnknownCommand | Self::Forbidden)
    }

    /// The node lacks something that the request needs, whatever its data.
    pub(crate) fn is_unsupported(self) -> bool {
        matches!(self, Self::UnknownCommand | Self::UnknownForm | Self::UnknownDatabase)
    }

    pub(crate) fn is_redirect(self) -> bool {
        matches!(self, Self::Misrouted | Self::Ask | Self::TryAgain | Self::Redirect)
    }

    /// Another node, or a later attempt, may not refuse.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::Misrouted | Self::Ask | Self::TryAgain | Self::Unavailable)
    }
}
