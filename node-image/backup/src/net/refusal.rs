//! What a server's error reply means. Only this file reads the text after the error code.

use holdfast_wire::resp::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    NotLoggedIn,
    NoPermission,
    OutOfMemory,
    NoScript,
    UnknownCommand,
    UnknownSubcommand,
    /// The server is a gateway. Released ones have no code for that, so their text is protocol.
    Gateway,
    ForkFailed,
    /// The key is missing, or has another type.
    NoSuchValue,
    Other,
}

impl Refusal {
    pub(crate) fn of(reply: &Value) -> Self {
        Self::parse(&super::text(reply))
    }

    /// The start decides first, because the rest can repeat a request's arguments.
    pub(crate) fn parse(text: &str) -> Self {
        match text.split(' ').next().unwrap_or_default() {
            "NOAUTH" | "WRONGPASS" => Self::NotLoggedIn,
            "NOPERM" => Self::NoPermission,
            "OOM" => Self::OutOfMemory,
            "NOSCRIPT" => Self::NoScript,
            _ if text.starts_with("ERR unknown command") => Self::UnknownCommand,
            _ if text.starts_with("ERR unknown") => Self::UnknownSubcommand,
            _ if text.contains("through the gateway") => Self::Gateway,
            _ if text.contains("BGSAVE") => Self::ForkFailed,
            _ if text.contains("WRONGTYPE") || text.contains("does not exist") => Self::NoSuchValue,
            _ => Self::Other,
        }
    }

    pub(crate) fn is_unknown(self) -> bool {
        matches!(self, Self::UnknownCommand | Self::UnknownSubcommand)
    }
}
