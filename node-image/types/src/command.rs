//! An entry in a type's table of commands, and what its handler receives.
//!
//! `args[0]` is the command's name. The node has checked the arity, permissions and slots. An error
//! replaces whatever the handler has written to the reply.
//!
//! A handler that changes a key calls [`Keyspace::changed`] for it, and logs what a replica must
//! run. One that fails or changes nothing does neither, so it validates before it writes.

use std::borrow::Cow;

use holdfast_wire::resp::ReplyBuf;

use crate::keyspace::Keyspace;

pub(crate) type Execute = fn(&mut dyn Keyspace, &mut ReplyBuf, &[&[u8]]) -> Result<(), Error>;

/// The text of an error reply, its code first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(pub Cow<'static, str>);

impl Error {
    /// The key holds another type.
    pub const WRONG_TYPE: Self =
        Self::new("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// Redis replicates a request that fails with this, so a replica must go on.
    pub const FILTER_FULL: Self = Self::new("ERR non scaling filter is full");
    pub(crate) const SYNTAX: Self = Self::new("ERR syntax error");
    pub(crate) const NOT_AN_INTEGER: Self =
        Self::new("ERR value is not an integer or out of range");

    /// An error with a fixed text.
    pub const fn new(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }

    /// An error with a text built at run time.
    pub fn text(text: impl Into<String>) -> Self {
        Self(Cow::Owned(text.into()))
    }

    /// The request has a number of arguments that its arity allows, but its syntax does not.
    pub(crate) fn wrong_arity(args: &[&[u8]]) -> Self {
        let name = String::from_utf8_lossy(args.first().copied().unwrap_or_default());
        Self::text(format!("ERR wrong number of arguments for '{}' command", name.to_lowercase()))
    }
}

/// What a command does to the keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It only reads.
    Read,
    /// It writes, and is allowed above `maxmemory`.
    Write,
    /// It writes, and may need more memory.
    Grow,
}

/// What a command does with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// Returns data from it.
    Read,
    /// Changes it without returning its data.
    Update,
    /// Changes it and returns its data.
    ReadWrite,
    /// Removes parts of it.
    Delete,
}

/// Which arguments are keys. Position 0 is the command's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyArgs {
    /// The one at this position.
    One(usize, KeyUse),
    /// From a position to a last one (-1 is the last argument), in steps.
    Range(usize, i32, usize, KeyUse),
    /// The number of keys is at this position, and they follow it.
    Counted(usize, KeyUse),
}

/// One command of a type.
#[derive(Debug, Clone, Copy)]
pub struct Command {
    /// In lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. A negative value is a minimum.
    pub arity: i32,
    /// What it does to the keyspace.
    pub access: Access,
    /// It takes constant or logarithmic time.
    pub is_fast: bool,
    /// Where its keys are.
    pub keys: &'static [KeyArgs],
    /// It may use keys that are not among its arguments.
    pub uses_other_keys: bool,
    /// The version of Redis or of the module that introduced it.
    pub since: &'static str,
    /// One sentence.
    pub summary: &'static str,
    /// Time complexity, as documented.
    pub complexity: &'static str,
    /// The handler.
    pub handler: Execute,
}

impl Command {
    /// Defaults for a command that reads its first argument.
    pub(crate) const READ: Self = Self {
        name: "",
        arity: 2,
        access: Access::Read,
        is_fast: false,
        keys: &[KeyArgs::One(1, KeyUse::Read)],
        uses_other_keys: false,
        since: "1.0.0",
        summary: "",
        complexity: "O(1)",
        handler: |_, _, _| Err(Error::SYNTAX),
    };

    /// Defaults for a command that adds to its first argument.
    pub(crate) const GROW: Self =
        Self { access: Access::Grow, keys: &[KeyArgs::One(1, KeyUse::Update)], ..Self::READ };
}

/// Whether an argument equals this keyword, ignoring case.
pub(crate) fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

/// A floating point argument. It may be infinite, but not NaN.
pub(crate) fn parse_f64(arg: &[u8]) -> Option<f64> {
    std::str::from_utf8(arg).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}
