//! What the gateway does with each command.
//!
//! A command with keys goes to the owner of their slot, and any other to the *home* node, the
//! primary of the first slot. This file lists the exceptions.

use crate::merge::Merge;

/// Looks a request up in the node's command table, and appends the positions of its keys. The error
/// is the text for an unknown command or a wrong number of arguments.
pub type Describe = Box<dyn Fn(&[&[u8]], &mut Vec<usize>) -> Result<Command, String>>;

/// What running a command twice would do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Nothing that running it once does not.
    Read,
    /// It may change data, or publish.
    Write,
    /// It may change the server.
    Admin,
}

/// A command, as the gateway needs to know it.
#[derive(Debug, Clone, Copy)]
pub struct Command {
    pub(crate) handling: Handling,
    pub(crate) effect: Effect,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handling {
    Plain,
    /// Its keys may be in several slots, and each slot gets a request of its own.
    Split(Split),
    /// It may wait for a key.
    Blocking,
    /// The same, if it has the option BLOCK.
    BlockingIfAsked,
    /// It changes the state of the connection.
    Session,
    /// It goes to several nodes.
    Everywhere(Scope, Merge),
    /// It needs all keys on one node.
    Unsharded,
    Subscribe(Channels),
    Unsubscribe(Channels),
    Transaction(Transaction),
    /// The script is the argument at this position.
    Script(usize),
    ScriptBySha,
    ScriptFlush,
    Scan,
    /// Any primary asks all shards. It must see the client's earlier writes, and no later ones.
    Search,
    Debug,
    Ping,
    Monitor,
    Reset,
    Quit,
    Reply,
    Tracking,
    Caching,
    /// It is answered with this error.
    Refused(&'static str),
}

/// The nodes that get a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The primaries, once every slot has one.
    Primaries,
    /// The primaries that answer now.
    Available,
    /// The replicas too, so that a setting outlives a failover.
    Nodes,
    /// The listener stream on every node.
    Listeners,
}

/// How a request is divided among slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Split {
    /// The arguments that belong to each key, including the key.
    pub(crate) step: usize,
    /// The argument before the keys is their number.
    pub(crate) is_counted: bool,
    pub(crate) merge: Merge,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Channels {
    Named,
    Patterns,
    Sharded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transaction {
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
}

/// Client libraries recognise a standalone server by this text.
const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";
const NODE_ONLY: &str =
    "ERR This command is not available through the gateway. Send it to a node's own address.";

impl Command {
    /// `container` is empty unless this is a subcommand. Names are in lower case.
    pub fn new(container: &str, name: &str, effect: Effect, may_block: bool) -> Self {
        let handling = match (container, name) {
            ("", name) => of_command(name).unwrap_or(match name {
                "xread" | "xreadgroup" => Handling::BlockingIfAsked,
                _ if may_block => Handling::Blocking,
                _ => Handling::Plain,
            }),
            _ => of_subcommand(container, name),
        };
        Self { handling, effect }
    }

    /// Whether it is sent to more than one node, if its keys or the cluster require that.
    pub fn is_fanned_out(&self) -> bool {
        use Handling::{Everywhere, Scan, Script, ScriptFlush, Split};
        matches!(self.handling, Split(_) | Everywhere(..) | Scan | Script(2) | ScriptFlush)
    }

    /// Whether it concerns all shards, so that a transaction on one of them cannot contain it.
    pub fn needs_all_shards(&self) -> bool {
        match self.handling {
            Handling::Split(_)
            | Handling::Everywhere(Scope::Available, _)
            | Handling::Everywhere(_, Merge::Wait) => false,
            Handling::Unsharded | Handling::Search => true,
            _ => self.is_fanned_out(),
        }
    }

    /// Whether a gateway with default settings accepts this request with keys in several slots.
    pub fn splits(&self, args: &[&[u8]], keys: &[usize]) -> bool {
        self.effect == Effect::Read
            && matches!(self.handling, Handling::Split(split) if split.allows(args, keys))
    }
}

impl Split {
    /// A condition on all keys, as in MSETEX with NX, cannot be checked slot by slot.
    pub(crate) fn allows(self, args: &[&[u8]], keys: &[usize]) -> bool {
        let options = keys.last().and_then(|last| args.get(last + self.step..));
        let is_condition = |arg: &&[u8]| is_keyword(arg, "nx") || is_keyword(arg, "xx");
        options.is_some_and(|options| !(self.is_counted && options.iter().any(is_condition)))
    }
}

pub(crate) fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

/// The timeout of a blocking command. `None` if it has none, or a malformed one.
pub(crate) fn timeout_ms(args: &[&[u8]]) -> Option<u64> {
    let after_block =
        |skipped| args.iter().skip(skipped).skip_while(|it| !is_keyword(it, "block")).nth(1);
    let (text, unit_ms) = match args.first()?.to_ascii_lowercase().as_slice() {
        b"xread" => (after_block(1), 1.0),
        b"xreadgroup" => (after_block(4), 1.0),
        b"blmpop" | b"bzmpop" => (args.get(1), 1000.0),
        b"blmovem" => (args.get(5), 1000.0),
        _ => (args.last(), 1000.0),
    };
    let count: f64 = str::from_utf8(text?).ok()?.parse().ok()?;
    (count > 0.0).then(|| (count * unit_ms).ceil() as u64)
}

fn of_command(name: &str) -> Option<Handling> {
    let split = |step, merge| Handling::Split(Split { step, is_counted: false, merge });
    let primaries = |merge| Handling::Everywhere(Scope::Primaries, merge);
    Some(match name {
        "mget" | "json.mget" => split(1, Merge::Positions),
        "ts.madd" => split(3, Merge::Positions),
        "del" | "unlink" | "exists" | "touch" => split(1, Merge::Sum),
        "mset" => split(2, Merge::First),
        "msetex" => Handling::Split(Split { step: 2, is_counted: true, merge: Merge::First }),
        "keys" => primaries(Merge::Concat),
        "dbsize" => primaries(Merge::Sum),
        "randomkey" => primaries(Merge::Any),
        "flushall" | "flushdb" => primaries(Merge::Flush),
        "save" | "bgsave" | "bgrewriteaof" => primaries(Merge::First),
        "lastsave" => primaries(Merge::Min),
        "wait" | "waitaof" => primaries(Merge::Wait),
        "info" => Handling::Everywhere(Scope::Available, Merge::Info),
        "ts.mget" | "ts.mrange" | "ts.mrevrange" | "ts.queryindex" => primaries(Merge::Series),
        "swapdb" => Handling::Unsharded,
        "auth" | "hello" | "select" => Handling::Session,
        "subscribe" => Handling::Subscribe(Channels::Named),
        "psubscribe" => Handling::Subscribe(Channels::Patterns),
        "ssubscribe" => Handling::Subscribe(Channels::Sharded),
        "unsubscribe" => Handling::Unsubscribe(Channels::Named),
        "punsubscribe" => Handling::Unsubscribe(Channels::Patterns),
        "sunsubscribe" => Handling::Unsubscribe(Channels::Sharded),
        "multi" => Handling::Transaction(Transaction::Multi),
        "exec" => Handling::Transaction(Transaction::Exec),
        "discard" => Handling::Transaction(Transaction::Discard),
        "watch" => Handling::Transaction(Transaction::Watch),
        "unwatch" => Handling::Transaction(Transaction::Unwatch),
        "eval" | "eval_ro" => Handling::Script(1),
        "evalsha" | "evalsha_ro" => Handling::ScriptBySha,
        "scan" => Handling::Scan,
        "debug" => Handling::Debug,
        "ping" => Handling::Ping,
        "monitor" => Handling::Monitor,
        "reset" => Handling::Reset,
        "quit" => Handling::Quit,
        "asking" | "readonly" | "readwrite" | "clusterscan" | "cluster" => {
            Handling::Refused(NO_CLUSTER)
        }
        "sync" | "psync" | "replconf" | "replicaof" | "slaveof" | "failover" | "shutdown"
        | "migrate" | "restore-asking" | "holdfast" => Handling::Refused(NODE_ONLY),
        "ft.del" => return None,
        "ft.config" => Handling::Everywhere(Scope::Nodes, Merge::First),
        _ if name.trim_start_matches('_').starts_with("ft.") => Handling::Search,
        _ => return None,
    })
}

fn of_subcommand(container: &str, name: &str) -> Handling {
    let primaries = |merge| Handling::Everywhere(Scope::Primaries, merge);
    let available = |merge| Handling::Everywhere(Scope::Available, merge);
    let nodes = |merge| Handling::Everywhere(Scope::Nodes, merge);
    match (container, name) {
        ("cluster" | "holdfast" | "debug", _) => of_command(container).unwrap_or(Handling::Plain),
        ("script", "debug") | ("hotkeys", _) => Handling::Refused(NODE_ONLY),
        ("script", "load") => Handling::Script(2),
        ("script", "flush") => Handling::ScriptFlush,
        ("script", "exists") => primaries(Merge::Min),
        ("script" | "function", "kill") | ("script", "show") => available(Merge::OneSucceeded),
        ("function", "load" | "delete" | "flush" | "restore") => primaries(Merge::First),
        ("function", "stats") => available(Merge::Longest),
        ("config", "set" | "resetstat" | "rewrite") | ("acl", "setuser" | "load" | "save") => {
            nodes(Merge::First)
        }
        ("acl", "deluser") | ("client", "kill") => nodes(Merge::Max),
        ("acl", "log") | ("slowlog" | "commandlog", "get") => available(Merge::Newest),
        ("slowlog" | "commandlog", "len") => available(Merge::Sum),
        ("slowlog" | "commandlog" | "latency", "reset") | ("memory", "purge") => {
            available(Merge::First)
        }
        ("client", "list") => available(Merge::Clients),
        ("client", "unblock") => available(Merge::Max),
        ("client", "pause") => primaries(Merge::First),
        ("client", "unpause") => available(Merge::First),
        ("client", "reply") => Handling::Reply,
        ("client", "tracking") => Handling::Tracking,
        ("client", "caching") => Handling::Caching,
        ("client", "setname" | "setinfo" | "no-evict" | "no-touch" | "capa" | "durability") => {
            Handling::Session
        }
        _ => Handling::Plain,
    }
}
