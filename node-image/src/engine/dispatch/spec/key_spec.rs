//! Where a command's keys are among its arguments, and what it does with them.

/// What a command does with the keys that a specification names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// Reads the value (`RO`, `access`).
    Read,
    /// Reads only whether the key is there, its type or its size (`RO`).
    ReadMeta,
    /// Writes a new value, whatever was there (`OW`, `update`).
    Overwrite,
    /// Writes a value where none was (`OW`, `insert`).
    Create,
    /// Returns data from the value and changes it (`RW`, `access`, `update`).
    ReadWrite,
    /// Changes the value in place without returning its data (`RW`, `update`).
    Update,
    /// Adds to what is there (`RW`, `insert`).
    Insert,
    /// Removes elements (`RW`, `delete`).
    Delete,
    /// Removes elements and returns them (`RW`, `access`, `delete`).
    Take,
    /// Like `Take`, but the specification does not cover every request (`incomplete`).
    TakePerhaps,
    /// Removes the key (`RM`, `delete`).
    Remove,
    /// Not a key, but routed by its slot (`not_key`): a shard channel.
    NotKey,
    /// Returns data, and may change the value's internal representation (`RW`, `access`).
    Refresh,
    /// Reads and adds to what is there (`RW`, `access`, `insert`).
    Merge,
    /// As the arguments say: reads, or reads and changes (`RW`, `access`, `update`,
    /// `variable_flags`).
    AsAsked,
}

impl KeyUse {
    /// As COMMAND INFO lists it.
    pub(crate) const fn names(self) -> &'static [&'static str] {
        match self {
            KeyUse::Read => &["RO", "access"],
            KeyUse::ReadMeta => &["RO"],
            KeyUse::Overwrite => &["OW", "update"],
            KeyUse::Create => &["OW", "insert"],
            KeyUse::ReadWrite => &["RW", "access", "update"],
            KeyUse::Update => &["RW", "update"],
            KeyUse::Insert => &["RW", "insert"],
            KeyUse::Delete => &["RW", "delete"],
            KeyUse::Take => &["RW", "access", "delete"],
            KeyUse::TakePerhaps => &["RW", "access", "delete", "incomplete"],
            KeyUse::Remove => &["RM", "delete"],
            KeyUse::NotKey => &["not_key"],
            KeyUse::Refresh => &["RW", "access"],
            KeyUse::Merge => &["RW", "access", "insert"],
            KeyUse::AsAsked => &["RW", "access", "update", "variable_flags"],
        }
    }
}

/// Where a group of keys begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    /// At this argument; 0 is the command's name.
    Index(usize),
    /// After this keyword, searched for from this argument on (from the end if negative).
    Keyword(&'static str, i32),
    /// The specification cannot express the position.
    Unknown,
}

/// Which arguments from there on are keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Find {
    /// From the first to `last` (relative to the first; negative: from the end, -1 is the last
    /// argument) in steps; with a limit of 2 or more only that fraction of the rest.
    Range {
        /// The last key.
        last: i32,
        /// Distance between two keys.
        step: usize,
        /// 0 or 1: none; n: the first n-th part of the rest.
        limit: usize,
    },
    /// An argument gives the number of keys. It is `at` arguments after the beginning, and the
    /// first key is `first` arguments after the beginning.
    KeyNum {
        /// The offset of the key count.
        at: usize,
        /// The offset of the first key.
        first: usize,
        /// Distance between two keys.
        step: usize,
    },
    /// The specification cannot express which arguments are keys.
    Unknown,
}

/// Visits the position and use of each key in a request. Returns false if the request is too
/// malformed to find its keys.
pub(crate) type FindKeys = fn(&[&[u8]], &mut dyn FnMut(usize, KeyUse)) -> bool;

/// One group of keys of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeySpec {
    /// Where they begin.
    pub begin: Begin,
    /// Which they are.
    pub find: Find,
    /// What happens to them.
    pub usage: KeyUse,
}

impl KeySpec {
    /// One key at argument `index`.
    pub(crate) const fn one(index: usize, usage: KeyUse) -> Self {
        let find = Find::Range { last: 0, step: 1, limit: 0 };
        KeySpec { begin: Begin::Index(index), find, usage }
    }

    /// All arguments from `index` on, in steps.
    pub(crate) const fn rest(index: usize, step: usize, usage: KeyUse) -> Self {
        let find = Find::Range { last: -1, step, limit: 0 };
        KeySpec { begin: Begin::Index(index), find, usage }
    }

    /// All arguments from `index` to `last` (negative: from the end).
    pub(crate) const fn range(index: usize, last: i32, step: usize, usage: KeyUse) -> Self {
        let find = Find::Range { last, step, limit: 0 };
        KeySpec { begin: Begin::Index(index), find, usage }
    }

    /// Keys whose positions only the command itself can determine.
    pub(crate) const fn unknown(usage: KeyUse) -> Self {
        KeySpec { begin: Begin::Unknown, find: Find::Unknown, usage }
    }

    /// A key count at `index`, followed by the keys.
    pub(crate) const fn counted(index: usize, usage: KeyUse) -> Self {
        let find = Find::KeyNum { at: 0, first: 1, step: 1 };
        KeySpec { begin: Begin::Index(index), find, usage }
    }

    /// A key count at `index`, followed by key-value pairs.
    pub(crate) const fn counted_pairs(index: usize, usage: KeyUse) -> Self {
        let find = Find::KeyNum { at: 0, first: 1, step: 2 };
        KeySpec { begin: Begin::Index(index), find, usage }
    }
}
