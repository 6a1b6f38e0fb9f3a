//! Error replies, and the token of a reply that is sent later. Any thread can produce them.

use std::borrow::Cow;

/// Identifies a deferred reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AnswerToken(pub u64);

/// A client's mistake, or a refusal: the text of an error reply, its code first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError(pub Cow<'static, str>);

impl CommandError {
    /// The key holds another type.
    pub const WRONG_TYPE: Self =
        Self::new("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// Memory use exceeds `maxmemory`, and nothing can be evicted.
    pub const OOM: Self = Self::new("OOM command not allowed when used memory > 'maxmemory'.");
    /// An invalid combination of arguments.
    pub const SYNTAX: Self = Self::new("ERR syntax error");
    /// Not a number, or one beyond 64 bits.
    pub const NOT_AN_INTEGER: Self = Self::new("ERR value is not an integer or out of range");
    /// Not a floating point number.
    pub const NOT_A_FLOAT: Self = Self::new("ERR value is not a valid float");
    /// RENAME, OBJECT or LSET on a missing key.
    pub const NO_SUCH_KEY: Self = Self::new("ERR no such key");
    /// The list has no such index.
    pub const INDEX_OUT_OF_RANGE: Self = Self::new("ERR index out of range");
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
    pub const fn new(text: &'static str) -> Self {
        CommandError(Cow::Borrowed(text))
    }

    /// An error with a text built at run time.
    pub fn text(text: impl Into<String>) -> Self {
        CommandError(Cow::Owned(text.into()))
    }

    /// `ERR wrong number of arguments for 'name' command`; a subcommand is `container|name`.
    pub fn wrong_arity(name: &str) -> Self {
        Self::text(format!("ERR wrong number of arguments for '{name}' command"))
    }

    /// What this node lacks, if that is the cause. Replies pass through scripts as RESP, so their
    /// start is all that identifies them. These starts are part of Redis's protocol.
    pub(crate) fn unsupported(&self) -> Option<Unsupported> {
        let starts = [
            (Self::new("ERR unknown"), Unsupported::Command),
            (Self::SYNTAX, Unsupported::Argument),
            (Self::BAD_UNIT, Unsupported::Argument),
            (Self::BAD_PAYLOAD, Unsupported::Format),
            (Self::BAD_FORMAT, Unsupported::Format),
            (Self::DB_OUT_OF_RANGE, Unsupported::Database),
        ];
        starts.iter().find(|(start, _)| self.0.starts_with(start.as_str())).map(|(_, what)| *what)
    }

    /// The whole text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// What a request needs and this node lacks, whatever its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unsupported {
    Command,
    Argument,
    Format,
    Database,
}

#[cfg(test)]
mod tests {
    use super::Unsupported::{Argument, Command, Database, Format};
    use super::*;

    #[test]
    fn the_replies_of_redis_say_what_is_unsupported() {
        for (reply, what) in [
            ("ERR unknown command 'x', with args beginning with: ", Some(Command)),
            ("ERR unknown subcommand 'x'. Try XGROUP HELP.", Some(Command)),
            ("ERR syntax error script: on @user_script:1.", Some(Argument)),
            ("ERR unsupported unit provided. please use M, KM, FT, MI", Some(Argument)),
            ("ERR DUMP payload version or checksum are wrong", Some(Format)),
            ("ERR Bad data format", Some(Format)),
            ("ERR DB index is out of range", Some(Database)),
            ("ERR no such key", None),
        ] {
            assert_eq!(CommandError::new(reply).unsupported(), what, "{reply}");
        }
    }
}
