//! Error replies, and the token of a reply that is sent later. Any thread can produce them.

use std::borrow::Cow;

use crate::base::error_reply::ReplyKind;

/// Identifies a deferred reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AnswerToken(pub u64);

/// A client's mistake, or a refusal: the text of an error reply, its code first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError(pub Cow<'static, str>);

impl CommandError {
    /// The key holds another type.
    pub(crate) const WRONG_TYPE: Self =
        Self::new("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// Memory use exceeds `maxmemory`, and nothing can be evicted.
    pub(crate) const OOM: Self =
        Self::new("OOM command not allowed when used memory > 'maxmemory'.");
    /// An invalid combination of arguments.
    pub(crate) const SYNTAX: Self = Self::new("ERR syntax error");
    /// Not a number, or one beyond 64 bits.
    pub(crate) const NOT_AN_INTEGER: Self =
        Self::new("ERR value is not an integer or out of range");
    /// Not a floating point number.
    pub(crate) const NOT_A_FLOAT: Self = Self::new("ERR value is not a valid float");
    /// RENAME, OBJECT or LSET on a missing key.
    pub(crate) const NO_SUCH_KEY: Self = Self::new("ERR no such key");
    /// The list has no such index.
    pub(crate) const INDEX_OUT_OF_RANGE: Self = Self::new("ERR index out of range");
    /// This node has no such database.
    pub(crate) const DB_OUT_OF_RANGE: Self = Self::new("ERR DB index is out of range");
    /// A DUMP payload has an unknown version or a wrong checksum.
    pub(crate) const BAD_PAYLOAD: Self =
        Self::new("ERR DUMP payload version or checksum are wrong");
    /// The value in a DUMP payload is unreadable.
    pub(crate) const BAD_FORMAT: Self = Self::new("ERR Bad data format");
    /// An unknown unit of distance.
    pub(crate) const BAD_UNIT: Self =
        Self::new("ERR unsupported unit provided. please use M, KM, FT, MI");

    /// An error with a fixed text.
    pub(crate) const fn new(text: &'static str) -> Self {
        CommandError(Cow::Borrowed(text))
    }

    /// An error with a text built at run time.
    pub(crate) fn text(text: impl Into<String>) -> Self {
        CommandError(Cow::Owned(text.into()))
    }

    /// `ERR wrong number of arguments for 'name' command`; a subcommand is `container|name`.
    pub(crate) fn wrong_arity(name: &str) -> Self {
        Self::text(format!("ERR wrong number of arguments for '{name}' command"))
    }

    pub(crate) fn kind(&self) -> ReplyKind {
        ReplyKind::of(self.0.as_bytes())
    }

    /// The whole text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::ReplyKind::*;
    use super::*;

    #[test]
    fn the_text_of_a_reply_gives_its_kind() {
        for (reply, what) in [
            ("ERR unknown command 'x', with args beginning with: ", UnknownCommand),
            ("ERR unknown subcommand 'x'. Try XGROUP HELP.", UnknownCommand),
            ("ERR syntax error script: on @user_script:1.", UnknownForm),
            (CommandError::BAD_UNIT.as_str(), UnknownForm),
            (CommandError::BAD_PAYLOAD.as_str(), UnknownForm),
            (CommandError::BAD_FORMAT.as_str(), UnknownForm),
            (CommandError::DB_OUT_OF_RANGE.as_str(), UnknownDatabase),
            ("ERR no such key", Other),
            (CommandError::OOM.as_str(), OverMaxmemory),
            ("OOM The script's writes have reached the memory limit", LacksMemory),
            (crate::engine::standby::READONLY, Standby),
            ("READONLY You can't write against a read only replica.", Unavailable),
            (crate::messages::migration::UNSURE, ClaimOpen),
            ("ERR Library one already exists", NameTaken),
        ] {
            assert_eq!(CommandError::text(reply).kind(), what, "{reply}");
        }
    }
}
