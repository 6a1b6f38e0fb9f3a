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

    /// Whether this node lacks a command, an option, a format or a database. Replies pass through
    /// scripts as RESP, so their start is all that identifies them. Redis defines these starts.
    pub(crate) fn is_unsupported(&self) -> bool {
        let unknown = Self::new("ERR unknown");
        [
            unknown,
            Self::SYNTAX,
            Self::BAD_UNIT,
            Self::BAD_PAYLOAD,
            Self::BAD_FORMAT,
            Self::DB_OUT_OF_RANGE,
        ]
        .iter()
        .any(|kind| self.0.starts_with(kind.as_str()))
    }

    /// The whole text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
