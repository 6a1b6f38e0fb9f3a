//! What a command handler receives ([`Ctx`]) and returns ([`Outcome`]).
//!
//! The rules for handlers are in the header of [`crate::commands`].

use holdfast_wire::resp::ReplyBuf;

use super::spec::Command;
use crate::config::Name;
use crate::engine::clients::{self, ClientId};
use crate::engine::core::Core;
use crate::engine::keyspace::eviction::removal_verb;
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::local_writes;
use crate::messages::reply::{AnswerToken, CommandError};

/// A command handler.
pub(crate) type Execute = fn(&mut Ctx<'_>, &[&[u8]]) -> Result<Outcome, CommandError>;

/// How a command ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The reply, if there is one, has been written.
    Done,
    /// Nothing to return yet: the command runs again when one of the keys is touched. Inside MULTI,
    /// a script or a replication stream, it gets `timeout_reply` immediately instead.
    Block(Block),
    /// Like [`Outcome::Block`], but retried with these arguments, because an argument such as `$`
    /// may mean something else by then.
    BlockAs(Block, Vec<Vec<u8>>),
    /// The reply is deferred. It is delivered by [`crate::messages::ToCore::Answer`] or
    /// [`Core::answer`], with the token from [`Ctx::promise`]. The client's later requests wait for
    /// it, so that replies keep their order.
    Promised(AnswerToken),
}

/// What a blocked command waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// Keys of the command's database.
    pub keys: Vec<Vec<u8>>,
    /// Unix time in milliseconds after which the client gets `timeout_reply`.
    pub deadline_ms: Option<i64>,
    /// The reply on timeout.
    pub timeout_reply: TimeoutReply,
}

/// The reply of a blocked command that times out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeoutReply {
    /// A null bulk string.
    Null,
    /// A null array.
    NullArray,
}

/// Where a command comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A client: everything is checked, effects go to the log.
    Client,
    /// The primary's replication stream: nothing is checked, the stream's own bytes go to the log
    /// (see [`Core::apply_replicated`]), so [`Ctx::effect`] does nothing.
    Primary,
    /// The append-only file at start: nothing is checked and nothing is logged.
    Load,
}

/// What a handler works with.
pub struct Ctx<'a> {
    /// The core: store, clients, config, log.
    pub core: &'a mut Core,
    /// Where the reply goes.
    pub reply: &'a mut ReplyBuf,
    /// The calling client. For [`Origin::Primary`] and [`Origin::Load`] it has no socket.
    pub client: ClientId,
    /// The client's database when the command began.
    pub db: usize,
    /// Unix time in milliseconds, the same for a whole transaction.
    pub now_ms: i64,
    /// The table entry being run (for a subcommand: the subcommand's).
    pub command: &'static Command,
    /// The request, for [`Ctx::effect_verbatim`].
    pub args: &'a [&'a [u8]],
    /// Where the command comes from.
    pub origin: Origin,
    /// True inside EXEC.
    pub in_exec: bool,
    /// True when it waited for keys and is run again because one was touched.
    pub woken: bool,
}

impl Ctx<'_> {
    /// Replicas run this command as it was sent.
    pub(crate) fn effect_verbatim(&mut self) {
        let (core, args, db) = (&mut *self.core, self.args, self.db);
        core.record_effect(self.origin, db, args);
    }

    /// Replicas run `args` instead: the command's result, with absolute times and no randomness.
    /// May be called several times; the effects of one unit are wrapped in MULTI/EXEC.
    pub(crate) fn effect<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        self.core.record_effect(self.origin, self.db, args);
    }

    /// Propagates the deletion of a key, as UNLINK if this `lazyfree-*` directive is on.
    pub(crate) fn effect_removal(&mut self, key: &[u8], directive: Name) {
        self.effect(&[removal_verb(self.core, directive).as_bytes(), key]);
    }

    /// Signals that the key was written, deleted or expired. Transactions that watch it fail, and
    /// clients blocked on it are retried when this unit of work ends.
    pub(crate) fn touched(&mut self, key: &[u8]) {
        self.touched_in(self.db, key);
    }

    /// Like [`Ctx::touched`], in another database.
    pub(crate) fn touched_in(&mut self, db: usize, key: &[u8]) {
        if self.origin == Origin::Client {
            local_writes::note(self.core, db, key);
        }
        self.core.touched(db, key);
    }

    /// Signals a write that readers of the key cannot see: a stream's consumer groups and their
    /// pending entries. As in Redis, WATCH and CLIENT TRACKING are not notified.
    pub(crate) fn touched_inside(&mut self, key: &[u8]) {
        if self.origin == Origin::Client {
            local_writes::note(self.core, self.db, key);
        }
        self.core.touched_inside(self.db, key);
    }

    /// Publishes a keyspace notification, with the event name that Redis documents. Call it after
    /// the change. See [`crate::engine::keyspace::notify`].
    pub(crate) fn notify(&mut self, class: Class, event: &str, key: &[u8]) {
        self.notify_in(self.db, class, event, key);
    }

    /// A standby publishes the events of its source's writes, as a replica does.
    fn notifies(&self) -> bool {
        self.origin != Origin::Load || self.core.replication.standby.is_repeating
    }

    /// Like [`Ctx::notify`], in another database.
    pub(crate) fn notify_in(&mut self, db: usize, class: Class, event: &str, key: &[u8]) {
        if self.notifies() {
            self.core.notify(db, class, event, key);
        }
    }

    /// Publishes the `del` event if the change emptied a collection and so removed its key.
    pub(crate) fn notify_if_gone(&mut self, key: &[u8]) {
        if self.core.events.wants(Class::Generic)
            && self.core.store.entry_bytes(self.db, key).is_none()
        {
            self.notify(Class::Generic, "del", key);
        }
    }

    /// Returns a token for a deferred reply; use with [`Outcome::Promised`].
    pub(crate) fn promise(&mut self) -> AnswerToken {
        self.core.new_answer_token(self.client)
    }

    /// The listener that the client connected to.
    pub(crate) fn door(&self) -> holdfast_cluster::ClientListener {
        self.core.clients.get(self.client).map_or_default(clients::Client::door)
    }

    /// True for commands from the replication stream or from loading. Keys do not expire then.
    pub(crate) fn is_replay(&self) -> bool {
        self.origin != Origin::Client
    }
}
