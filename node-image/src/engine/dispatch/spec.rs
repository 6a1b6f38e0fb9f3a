//! The type of an entry in the command table.
//!
//! Each property of a command is stated once. COMMAND, routing, transactions and the reference
//! documentation all read it.

mod key_spec;

use holdfast_types::{DataType, Module};

use super::command_table;
use super::context::Execute;

pub use key_spec::{Begin, Find, KeyUse};
pub(crate) use key_spec::{FindKeys, KeySpec};

/// Command flags, as COMMAND INFO lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(pub u32);

impl Flags {
    /// No flags.
    pub(crate) const NONE: Flags = Flags(0);
    /// May change the keyspace.
    pub(crate) const WRITE: Flags = Flags(1);
    /// Reads the keyspace only.
    pub(crate) const READONLY: Flags = Flags(1 << 1);
    /// May need more memory: refused when there is none.
    pub(crate) const DENYOOM: Flags = Flags(1 << 2);
    /// Administration.
    pub(crate) const ADMIN: Flags = Flags(1 << 3);
    /// Publish and subscribe.
    pub(crate) const PUBSUB: Flags = Flags(1 << 4);
    /// Not from scripts.
    pub(crate) const NOSCRIPT: Flags = Flags(1 << 5);
    /// May make its client wait.
    pub(crate) const BLOCKING: Flags = Flags(1 << 6);
    /// Allowed while the data is read at start.
    pub(crate) const LOADING: Flags = Flags(1 << 7);
    /// Allowed on a replica that has lost its primary.
    pub(crate) const STALE: Flags = Flags(1 << 8);
    /// Not shown to MONITOR.
    pub(crate) const SKIP_MONITOR: Flags = Flags(1 << 9);
    /// Not in the slow log.
    pub(crate) const SKIP_SLOWLOG: Flags = Flags(1 << 10);
    /// Constant or logarithmic time.
    pub(crate) const FAST: Flags = Flags(1 << 11);
    /// Allowed before authentication.
    pub(crate) const NO_AUTH: Flags = Flags(1 << 12);
    /// The key specifications alone are not enough to find the keys.
    pub(crate) const MOVABLEKEYS: Flags = Flags(1 << 13);
    /// Not inside MULTI.
    pub(crate) const NO_MULTI: Flags = Flags(1 << 14);
    /// Allowed while a script has run too long.
    pub(crate) const ALLOW_BUSY: Flags = Flags(1 << 15);
    /// Redis' `no_async_loading` flag. It is only reported by COMMAND INFO, and not enforced.
    pub(crate) const NO_ASYNC_LOADING: Flags = Flags(1 << 16);
    /// Served for an IMPORTING slot without a preceding ASKING (RESTORE-ASKING).
    pub(crate) const ASKING: Flags = Flags(1 << 17);

    /// May produce effects for replicas without being a write (PUBLISH, PFCOUNT, EVAL), so it waits
    /// when writes are paused. Not shown by COMMAND INFO.
    pub(crate) const MAY_REPLICATE: Flags = Flags(1 << 18);
    /// May be called without any key, although it has key specifications.
    pub(crate) const NO_MANDATORY_KEYS: Flags = Flags(1 << 19);

    /// The union of both sets of flags.
    pub(crate) const fn and(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    /// True if all flags of `other` are set.
    pub(crate) const fn has(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }

    /// Names in the order of COMMAND INFO.
    pub(crate) const NAMES: &'static [(Flags, &'static str)] = &[
        (Flags::WRITE, "write"),
        (Flags::READONLY, "readonly"),
        (Flags::DENYOOM, "denyoom"),
        (Flags::ADMIN, "admin"),
        (Flags::PUBSUB, "pubsub"),
        (Flags::NOSCRIPT, "noscript"),
        (Flags::BLOCKING, "blocking"),
        (Flags::LOADING, "loading"),
        (Flags::STALE, "stale"),
        (Flags::SKIP_MONITOR, "skip_monitor"),
        (Flags::SKIP_SLOWLOG, "skip_slowlog"),
        (Flags::ASKING, "asking"),
        (Flags::FAST, "fast"),
        (Flags::NO_AUTH, "no_auth"),
        (Flags::NO_MANDATORY_KEYS, "no_mandatory_keys"),
        (Flags::MOVABLEKEYS, "movablekeys"),
        (Flags::NO_ASYNC_LOADING, "no_async_loading"),
        (Flags::NO_MULTI, "no_multi"),
        (Flags::ALLOW_BUSY, "allow_busy"),
    ];
}

impl std::ops::BitOr for Flags {
    type Output = Flags;
    fn bitor(self, other: Flags) -> Flags {
        self.and(other)
    }
}

/// ACL categories that do not follow from flags and group: `@write`, `@read`, `@admin`, `@fast`,
/// `@slow`, `@blocking`, `@pubsub` and the group's own are added by [`Command::categories`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Categories(pub u32);

impl Categories {
    /// Nothing beyond what flags and group say.
    pub(crate) const NONE: Categories = Categories(0);
    /// `@keyspace`
    pub(crate) const KEYSPACE: Categories = Categories(1);
    /// `@dangerous`
    pub(crate) const DANGEROUS: Categories = Categories(1 << 1);
    /// `@connection`
    pub(crate) const CONNECTION: Categories = Categories(1 << 2);
    /// `@admin`, for a command without the `ADMIN` flag: ROLE, LASTSAVE.
    pub(crate) const ADMIN: Categories = Categories(1 << 3);
    /// `@set`, `@sortedset` and `@list` instead of the group's: SORT.
    pub(crate) const COLLECTIONS: Categories = Categories(1 << 4);
    /// `@search`, instead of the group's.
    pub(crate) const SEARCH: Categories = Categories(1 << 5);

    /// The union of both sets of categories.
    pub(crate) const fn and(self, other: Categories) -> Categories {
        Categories(self.0 | other.0)
    }

    /// True if all categories of `other` are set.
    pub(crate) const fn has(self, other: Categories) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The family of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Any type.
    Generic,
    /// Strings.
    String,
    /// Lists.
    List,
    /// Hashes.
    Hash,
    /// Sets.
    Set,
    /// Sorted sets.
    SortedSet,
    /// Geospatial indexes.
    Geo,
    /// Streams.
    Stream,
    /// Transactions.
    Transactions,
    /// Connections.
    Connection,
    /// Publish and subscribe.
    PubSub,
    /// Scripts and functions.
    Scripting,
    /// The server.
    Server,
    /// The cluster.
    Cluster,
    /// Bitmaps.
    Bitmap,
    /// HyperLogLogs.
    HyperLogLog,
}

impl Group {
    /// As COMMAND DOCS names it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Group::Generic => "generic",
            Group::String => "string",
            Group::List => "list",
            Group::Hash => "hash",
            Group::Set => "set",
            Group::SortedSet => "sorted-set",
            Group::Geo => "geo",
            Group::Stream => "stream",
            Group::Transactions => "transactions",
            Group::Connection => "connection",
            Group::PubSub => "pubsub",
            Group::Scripting => "scripting",
            Group::Server => "server",
            Group::Cluster => "cluster",
            Group::Bitmap => "bitmap",
            Group::HyperLogLog => "hyperloglog",
        }
    }

    /// The ACL category that comes with the family.
    const fn category(self) -> Option<&'static str> {
        match self {
            Group::Generic => Some("@keyspace"),
            Group::String => Some("@string"),
            Group::List => Some("@list"),
            Group::Hash => Some("@hash"),
            Group::Set => Some("@set"),
            Group::SortedSet => Some("@sortedset"),
            Group::Geo => Some("@geo"),
            Group::Stream => Some("@stream"),
            Group::Transactions => Some("@transaction"),
            Group::Connection => Some("@connection"),
            Group::Scripting => Some("@scripting"),
            Group::PubSub | Group::Server | Group::Cluster => None,
            Group::Bitmap => Some("@bitmap"),
            Group::HyperLogLog => Some("@hyperloglog"),
        }
    }
}

/// A type of `holdfast-types`, and its own definition of one of its commands.
#[derive(Debug, Clone, Copy)]
pub struct Definition {
    /// The type that the command belongs to.
    pub data_type: &'static DataType,
    /// The entry in that type's list.
    pub command: &'static holdfast_types::Command,
}

/// One entry of the command table.
#[derive(Debug, Clone, Copy)]
pub struct Command {
    /// Lower-case name; a subcommand's without its container.
    pub name: &'static str,
    /// Name of the container of which this is a subcommand; empty when it is none.
    pub container: &'static str,
    /// Number of arguments, including the name. A negative value is a minimum.
    pub arity: i32,
    /// Command flags.
    pub flags: Flags,
    /// ACL categories beyond those of flags and group.
    pub extra_categories: Categories,
    /// Where the keys are.
    pub keys: &'static [KeySpec],
    /// Finds the keys where the specifications alone would find wrong ones.
    pub find_keys: Option<FindKeys>,
    /// The Redis version that introduced it; `1.0.0` for Holdfast's own commands.
    pub since: &'static str,
    /// One sentence.
    pub summary: &'static str,
    /// Family.
    pub group: Group,
    /// Set for the commands of `holdfast-types`, which have no group of their own.
    pub definition: Option<Definition>,
    /// Time complexity, as documented.
    pub complexity: &'static str,
    /// The handler. A container's runs when no subcommand matched and is normally
    /// [`crate::engine::dispatch::command_table::unknown_subcommand`].
    pub handler: Execute,
    /// Subcommands, when this is a container.
    pub subcommands: &'static [Command],
    /// It only reads or writes the keys named in its arguments. Computed by
    /// [`crate::commands::table`].
    pub is_plain: bool,
    /// Its lookups count as keyspace hits or misses, and a miss raises an event. As in Redis,
    /// lookups of keys that it is about to change do not. Computed by [`crate::commands::table`].
    pub counts_lookups: bool,
    /// Its index, assigned by [`crate::commands::table`]. Subcommands have their own.
    pub place: usize,
}

impl Command {
    /// Defaults for `..Command::BLANK`.
    pub(crate) const BLANK: Command = Command {
        name: "",
        container: "",
        arity: 1,
        flags: Flags::NONE,
        extra_categories: Categories::NONE,
        keys: &[],
        find_keys: None,
        since: "1.0.0",
        summary: "",
        group: Group::Generic,
        definition: None,
        complexity: "O(1)",
        handler: command_table::unknown_subcommand,
        subcommands: &[],
        is_plain: false,
        counts_lookups: true,
        place: 0,
    };

    /// True if `count` arguments, including the name, satisfy the arity.
    pub(crate) fn arity_fits(&self, count: usize) -> bool {
        let wanted = self.arity.unsigned_abs() as usize;
        if self.arity >= 0 { count == wanted } else { count >= wanted }
    }

    /// The position of the first key, if the first key specification has a fixed one.
    pub(crate) fn first_key(&self) -> Option<usize> {
        match self.keys.first()?.begin {
            Begin::Index(at) => Some(at),
            Begin::Keyword(..) | Begin::Unknown => None,
        }
    }

    /// True when it has exactly one key, whatever the request.
    pub(crate) fn has_one_key(&self) -> bool {
        matches!(self.keys, [KeySpec { find: Find::Range { last: 0, .. }, .. }])
    }

    /// True when it may change the keyspace.
    pub fn is_write(&self) -> bool {
        self.flags.has(Flags::WRITE)
    }

    pub(crate) fn is_search(&self) -> bool {
        self.extra_categories.has(Categories::SEARCH)
    }

    /// Whether it is a search command that any node can coordinate.
    pub(crate) fn spans_shards(&self) -> bool {
        self.is_search() && self.keys.is_empty()
    }

    /// The category that it has instead of its group's.
    pub(crate) fn own_category(&self) -> Option<&'static str> {
        self.is_search().then_some("@search").or_else(|| Some(self.definition?.data_type.category))
    }

    /// The module that has it in Redis.
    pub(crate) fn module(&self) -> Option<Module> {
        self.is_search().then_some(Module::SEARCH).or_else(|| self.definition?.data_type.module)
    }

    /// Whether it is a type's command that may use keys which its arguments do not name.
    pub(crate) fn uses_linked_keys(&self) -> bool {
        self.definition.is_some_and(|it| it.command.uses_other_keys)
    }

    /// ACL categories in the order of COMMAND INFO.
    pub fn categories(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        let extra = self.extra_categories;
        // A container does nothing itself, so it belongs to no family.
        let is_container = !self.subcommands.is_empty();
        let of_collections = extra.has(Categories::COLLECTIONS);
        let group = match self.group.category() {
            Some(_) if is_container || of_collections => None,
            group => self.own_category().or(group),
        };
        if self.flags.has(Flags::WRITE) {
            names.push("@write");
        }
        // A script that only reads is still a script, and is not allowed with `+@read`.
        if self.flags.has(Flags::READONLY) && self.group != Group::Scripting {
            names.push("@read");
        }
        if extra.has(Categories::KEYSPACE) && group != Some("@keyspace") {
            names.push("@keyspace");
        }
        names.extend(group);
        if of_collections {
            names.extend(["@set", "@sortedset", "@list"]);
        }
        if self.flags.has(Flags::ADMIN) || extra.has(Categories::ADMIN) {
            names.push("@admin");
        }
        if self.flags.has(Flags::PUBSUB) {
            names.push("@pubsub");
        }
        names.push(if self.flags.has(Flags::FAST) { "@fast" } else { "@slow" });
        if self.flags.has(Flags::BLOCKING) {
            names.push("@blocking");
        }
        if self.flags.has(Flags::ADMIN) || extra.has(Categories::DANGEROUS) {
            names.push("@dangerous");
        }
        if extra.has(Categories::CONNECTION) && group != Some("@connection") {
            names.push("@connection");
        }
        names
    }
}
