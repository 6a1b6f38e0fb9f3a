//! The list of admission checks, from which both the slow path and the fast path derive.
//!
//! A [`Check`] cannot be written without saying when the fast path may skip it, and [`each`] is
//! the only way to run one. So a new check cannot be forgotten for GET and SET.

use holdfast_wire::resp::Protocol;
use holdfast_wire::slot::Slot;

use super::{comes_through_pauses, ends_queueing, is_admitted, refuse_in_subscriber_mode, route};
use crate::config::Name;
use crate::engine::acl;
use crate::engine::clients::pause::PauseMode;
use crate::engine::clients::{Client, ClientId, ClientKind, peers};
use crate::engine::core::Core;
use crate::engine::dispatch::fast_path::PlainRequest;
use crate::engine::dispatch::spec::{Command, Flags};
use crate::engine::dispatch::{backpressure, exhaustion, reserve};
use crate::engine::durability::admission::{self, Verdict};
use crate::engine::durability::dependencies;
use crate::engine::keyspace::eviction;
use crate::engine::keyspace::memory::retained;
use crate::engine::persistence;
use crate::engine::replication::receive::memory_limit;
use crate::engine::replication::{self, failover};
use crate::engine::standby;
use crate::engine::{gateway, idle};
use crate::messages::migration::LIBRARY_COPY;
use crate::messages::reply::CommandError;

/// One admission check.
pub(super) struct Check {
    /// The check itself, as the slow path runs it.
    pub(super) decide: fn(&mut Core, &mut Request<'_>) -> Result<(), Stop>,
    /// Asked once per pipeline. True only if `decide` admits every plain command of this client
    /// that `passes` accepts, for as long as nothing but plain commands run.
    /// `|_, _| false` is always correct, and turns the fast path off.
    pub(super) is_idle: fn(&Core, &Client) -> bool,
    /// The part that depends on the request, asked for each. False sends it to the slow path.
    pub(super) passes: Option<fn(&mut Core, &mut PlainRequest<'_>) -> bool>,
}

/// Visits all checks until `visit` fails. The order decides which of two errors a client sees, and
/// Redis' test suites depend on it.
///
/// This is a sequence of calls and not an array, so that every function pointer is a constant
/// after inlining: the fast path pays nothing for a check without `passes`.
#[allow(clippy::inline_always, reason = "see above")]
#[inline(always)]
pub(super) fn each<E>(mut visit: impl FnMut(Check) -> Result<(), E>) -> Result<(), E> {
    visit(MAXCLIENTS)?;
    visit(AUTHENTICATION)?;
    visit(NO_MULTI)?;
    visit(ACL)?;
    visit(STREAM_COMMAND)?;
    visit(BUSY_SCRIPT)?;
    visit(WAKING)?;
    visit(BOOTSTRAP)?;
    visit(ROUTING)?;
    visit(LOADING)?;
    visit(STREAM_SERVED)?;
    visit(STANDBY)?;
    visit(MEMORY)?;
    visit(DISK_ERROR)?;
    visit(REPLICATION)?;
    visit(SUBSCRIBER_MODE)?;
    visit(STALE_REPLICA)?;
    visit(LISTENING_CLIENT)?;
    visit(TRANSACTION)?;
    visit(DURABILITY)?;
    visit(PAUSE)?;
    visit(BACKPRESSURE)?;
    visit(LARGE_COPY)?;
    visit(RESERVATION)
}

/// A request on the slow path.
pub(super) struct Request<'a> {
    pub(super) id: ClientId,
    pub(super) kind: ClientKind,
    /// It comes through a gateway.
    pub(super) is_stream: bool,
    pub(super) is_listener: bool,
    pub(super) db: usize,
    pub(super) command: &'static Command,
    pub(super) args: &'a [&'a [u8]],
    /// ASKING came before it.
    pub(super) asking: bool,
    pub(super) in_multi: bool,
    /// The command's flags; for EXEC, those that any queued command has.
    pub(super) some_have: Flags,
    /// The command's flags; for EXEC, those that every queued command has.
    pub(super) all_have: Flags,
    /// The slot of its keys, set by [`ROUTING`].
    pub(super) slot: Option<Slot>,
}

impl Request<'_> {
    fn may_write(&self) -> bool {
        self.some_have.has(Flags::WRITE) || self.some_have.has(Flags::MAY_REPLICATE)
    }

    fn is_queued(&self) -> bool {
        self.in_multi && !ends_queueing(self.command)
    }

    /// False for the replication stream, the loader and a gateway's listeners, which the node's
    /// state never refuses.
    fn is_external(&self) -> bool {
        !self.kind.is_own() && !self.is_listener
    }

    /// Another node brings the function libraries of a migration, or the keys of an open slot.
    fn is_migration(&self, core: &Core) -> bool {
        let is_expected = match self.slot {
            Some(slot) => core.routing.importing_from(slot).is_some(),
            None => core.migrations.imports.is_any(),
        };
        let is_named = |it: &Client| core.config.peer_secret.is_none() && it.name == LIBRARY_COPY;
        is_expected && core.clients.get(self.id).is_some_and(|it| it.is_peer() || is_named(it))
    }

    /// While FAILOVER waits for its target, this node's role is undecided. Writes pause instead of
    /// failing.
    fn awaits_failover(&self, core: &Core) -> bool {
        self.may_write() && failover::asks(core)
    }
}

/// Why a request does not run now.
pub(super) enum Stop {
    Refuse(CommandError),
    Queue,
    Wait,
}

fn refuse_if(condition: bool, text: &'static str) -> Result<(), Stop> {
    if condition { Err(Stop::Refuse(CommandError::new(text))) } else { Ok(()) }
}

fn refuse_with(error: Option<CommandError>) -> Result<(), Stop> {
    error.map_or(Ok(()), |error| Err(Stop::Refuse(error)))
}

fn wait_if(condition: bool) -> Result<(), Stop> {
    if condition { Err(Stop::Wait) } else { Ok(()) }
}

/// A connection beyond `maxclients`. AUTH rejects it too, unless it is a peer.
const MAXCLIENTS: Check = Check {
    decide: |core, request| match request.command.name {
        "auth" => Ok(()),
        _ => peers::reject_surplus(core, request.id).map_err(Stop::Refuse),
    },
    is_idle: |_, client| !client.is_surplus,
    passes: None,
};

const AUTHENTICATION: Check = Check {
    decide: |core, request| {
        let is_in = core.clients.get(request.id).is_some_and(|client| is_admitted(core, client));
        let is_needed = !request.command.flags.has(Flags::NO_AUTH);
        refuse_if(!is_in && is_needed, "NOAUTH Authentication required.")
    },
    is_idle: is_admitted,
    passes: None,
};

const NO_MULTI: Check = Check {
    decide: |_, request| {
        let is_refused = request.in_multi && request.command.flags.has(Flags::NO_MULTI);
        refuse_if(is_refused, "ERR Command not allowed inside a transaction")
    },
    is_idle: |_, client| client.multi.is_none(),
    passes: None,
};

const ACL: Check = Check {
    decide: |core, request| {
        let context = if request.in_multi { "multi" } else { "toplevel" };
        acl::check(core, request.id, request.command, request.args, context).map_err(|denied| {
            Stop::Refuse(acl::refusal_for(core, request.id, denied, request.command, "NOPERM"))
        })
    },
    is_idle: |_, _| true,
    passes: Some(|core, request| {
        let allows =
            |client: &Client| client.user.check(request.db, request.command, request.args).is_ok();
        request.restricted.is_none_or(|id| core.clients.get(id).is_some_and(allows))
    }),
};

const STREAM_COMMAND: Check = Check {
    decide: |_, request| {
        if !request.is_stream {
            return Ok(());
        }
        gateway::admission::check_command(request.command, request.is_listener)
            .map_err(Stop::Refuse)
    },
    is_idle: |_, client| !client.is_listener(),
    passes: None,
};

/// A gateway's client sees only primaries. [`ROUTING`], [`LOADING`] and [`PAUSE`] close the fast
/// path on any node that serves no slots.
const STREAM_SERVED: Check = Check {
    decide: |core, request| {
        if !request.is_stream || request.is_listener {
            return Ok(());
        }
        let command = (request.command, request.some_have);
        gateway::admission::check_served(core, command, request.slot).map_err(Stop::Refuse)?;
        if request.in_multi {
            return Ok(());
        }
        gateway::admission::check_keyless(core, request.command, request.args).map_err(Stop::Refuse)
    },
    is_idle: |_, _| true,
    passes: None,
};

const BUSY_SCRIPT: Check = Check {
    decide: |core, request| {
        let is_allowed = request.command.flags.has(Flags::ALLOW_BUSY);
        if is_allowed { Ok(()) } else { refuse_with(core.scripts.busy_error()) }
    },
    is_idle: |core, _| core.scripts.running.is_none(),
    passes: None,
};

/// A restore or an import is not complete. Replication and slot migration go on.
const BOOTSTRAP: Check = Check {
    decide: |core, request| {
        let uses_data = request.may_write()
            || request.some_have.has(Flags::READONLY)
            || !request.command.keys.is_empty();
        let is_refused = core.config.yes(Name::HoldfastBootstrap)
            && uses_data
            && request.is_external()
            && request.command.container != "holdfast"
            && !core.migrations.imports.has(request.id)
            && !(request.command.keys.is_empty() && request.is_migration(core));
        refuse_if(is_refused, "LOADING The data is being restored or imported")
    },
    is_idle: |core, _| !core.config.yes(Name::HoldfastBootstrap),
    passes: None,
};

const ROUTING: Check = Check {
    decide: |core, request| {
        let Request { id, command, args, asking, some_have, .. } = *request;
        // Every node has the subscriptions of a gateway's clients.
        if request.is_stream && (request.is_listener || command.container == "pubsub") {
            return Ok(());
        }
        request.slot = route(core, id, command, args, asking, some_have).map_err(Stop::Refuse)?;
        Ok(())
    },
    is_idle: |core, client| {
        !core.replication.is_replica()
            && !client.is_reader
            && !core.standalone.is_unavailable()
            && (!core.is_cluster() || (core.routing.ok && !core.routing.lame))
    },
    passes: Some(|core, request| request.find_slot(core)),
};

const LOADING: Check = Check {
    decide: |core, request| {
        let is_refused = core.shared.stats.loading.get() != 0
            && request.is_external()
            && !request.all_have.has(Flags::LOADING);
        refuse_if(is_refused, "LOADING Redis is loading the dataset in memory")
    },
    is_idle: |core, _| core.shared.stats.loading.get() == 0,
    passes: None,
};

/// A standby takes writes only from its agent and its own nodes, and serves only complete slots.
const STANDBY: Check = Check {
    decide: |core, request| {
        let standby = &core.replication.standby;
        if !standby.is_on() || !request.is_external() || request.command.container == "holdfast" {
            return Ok(());
        }
        if request.is_migration(core) {
            request.slot.inspect(|slot| standby::ledger::before_moving_key(core, *slot));
            return Ok(());
        }
        if request.some_have.has(Flags::WRITE) {
            // Without a term, the positions are about to be removed.
            refuse_if(standby::term(core).is_some(), standby::READONLY)?;
            return wait_if(!core.replication.is_replica() && !request.is_queued());
        }
        let has_keys = !request.command.keys.is_empty() && !request.some_have.has(Flags::PUBSUB);
        let is_refused =
            (has_keys || request.command.name == "exec") && standby.lacks(request.slot);
        refuse_if(is_refused, "LOADING The standby has no complete copy of this slot yet")
    },
    is_idle: |core, _| !core.replication.standby.is_on(),
    passes: None,
};

/// Evicts keys if necessary. A queued command takes memory, whatever it does.
const MEMORY: Check = Check {
    decide: |core, request| {
        let is_refused = request.is_external()
            && eviction::is_short(core)
            && (request.some_have.has(Flags::DENYOOM)
                || request.is_queued()
                || exhaustion::needs_memory(core, request.db, request.command, request.args));
        if is_refused { Err(Stop::Refuse(CommandError::OOM)) } else { Ok(()) }
    },
    is_idle: |_, _| true,
    passes: Some(|core, request| core.memory.limit == 0 || request.make_room(core)),
};

/// PING fails too, so that health checks notice.
const DISK_ERROR: Check = Check {
    decide: |core, request| {
        let applies = request.is_external()
            && (request.some_have.has(Flags::WRITE) || request.command.name == "ping");
        if applies { refuse_with(persistence::refuse_write(core)) } else { Ok(()) }
    },
    is_idle: |core, _| persistence::refuse_write(core).is_none(),
    passes: None,
};

/// A read-only replica, or `min-replicas-to-write`.
const REPLICATION: Check = Check {
    decide: |core, request| {
        let spans_shards = request.command.spans_shards() && core.is_sharded();
        let applies = request.is_external()
            && request.some_have.has(Flags::WRITE)
            && !request.awaits_failover(core)
            // The primaries make the change, whichever node coordinates it.
            && !(spans_shards && core.replication.is_replica())
            // A load waits for the replicas at its end.
            && (core.replication.is_replica() || !core.config.yes(Name::HoldfastBootstrap));
        if applies { refuse_with(replication::refuse_any_write(core)) } else { Ok(()) }
    },
    is_idle: |core, _| {
        !core.replication.is_replica() && core.config.int(Name::MinReplicasToWrite) == 0
    },
    passes: None,
};

const SUBSCRIBER_MODE: Check = Check {
    decide: |core, request| {
        if !request.is_external() {
            return Ok(());
        }
        refuse_in_subscriber_mode(core, request.id, request.command).map_err(Stop::Refuse)
    },
    is_idle: |_, client| client.protocol != Protocol::Resp2 || client.subscriptions.is_empty(),
    passes: None,
};

const STALE_REPLICA: Check = Check {
    decide: |core, request| {
        refuse_if(
            memory_limit::refuses_stale_reads(core)
                && request.is_external()
                && !request.all_have.has(Flags::STALE)
                && !request.awaits_failover(core),
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        )
    },
    is_idle: |core, _| !core.replication.is_replica(),
    passes: None,
};

/// The connection of a replica, or one in MONITOR mode.
const LISTENING_CLIENT: Check = Check {
    decide: |core, request| {
        let only_listens =
            request.kind == ClientKind::Replica || core.monitors.contains(&request.id);
        let uses_keys = request.may_write() || request.some_have.has(Flags::READONLY);
        let is_refused = only_listens && uses_keys && request.is_external();
        refuse_if(is_refused, "ERR Replica can't interact with the keyspace")
    },
    is_idle: |core, client| client.kind != ClientKind::Replica && core.monitors.is_empty(),
    passes: None,
};

const TRANSACTION: Check = Check {
    decide: |_, request| if request.is_queued() { Err(Stop::Queue) } else { Ok(()) },
    is_idle: |_, client| client.multi.is_none(),
    passes: None,
};

/// A primary in durable mode. It also notes which writes the reply could expose.
const DURABILITY: Check = Check {
    decide: |core, request| {
        if !admission::is_needed(core) || !request.is_external() {
            return Ok(());
        }
        let command = (request.command, request.some_have);
        match admission::admit(core, request.id, command, request.args, &mut request.slot) {
            Verdict::Run => Ok(()),
            Verdict::Wait => Err(Stop::Wait),
            Verdict::Refuse(text) => refuse_if(true, text),
        }
    },
    is_idle: |core, _| !core.durability.is_blocked(),
    passes: Some(|core, request| {
        if core.durability.applies() {
            let is_one_slot = request.command.has_one_key() || !core.standalone.is_on();
            let slot = if is_one_slot {
                request.slot
            } else {
                dependencies::newest_slot(core, request.command, request.args)
            };
            dependencies::note_use(core, slot);
        }
        true
    }),
};

/// The fast path records its use of the node when it opens.
const WAKING: Check = Check {
    decide: |core, it| {
        slow_down_if(idle::on_command(core, it.command) && it.is_external(), core, it)
    },
    is_idle: |core, _| !core.idle.is_waking(),
    passes: None,
};

const PAUSE: Check = Check {
    decide: |core, request| {
        let is_paused = match core.pauses.stops(core.now_ms) {
            None => false,
            Some(PauseMode::Writes) => request.may_write(),
            Some(PauseMode::All) => true,
        };
        wait_if(is_paused && !comes_through_pauses(core, request.id, request.command))
    },
    is_idle: |core, _| core.pauses.stops(core.now_ms).is_none(),
    passes: None,
};

/// A client that has closed its side still gets this reply, but must not take a job. The sender
/// of a batch has given up by then, and sends it again.
fn slow_down_if(waits: bool, core: &mut Core, request: &Request<'_>) -> Result<(), Stop> {
    if waits {
        let command = request.command;
        let is_dropped = command.flags.has(Flags::BLOCKING) || command.container == "holdfast";
        core.clients.set_slowed(request.id, !is_dropped);
    }
    wait_if(waits)
}

/// A migration, the disk or a snapshot cannot keep up.
const BACKPRESSURE: Check = Check {
    decide: |core, request| {
        let waits = backpressure::must_wait(core, request.id, request.command, request.args);
        slow_down_if(waits, core, request)
    },
    is_idle: |core, _| {
        core.migrations.locks.is_empty()
            && !persistence::holds_writers(core)
            && !core.search.holds_writers()
            && core.blocked.deferred.is_empty()
            && core.migrations.exports.lets_pass(core.now_ms)
    },
    passes: Some(|core, request| {
        (request.command.has_one_key() || !core.migrations.exports.is_any())
            && !retained::holds_writers(core)
    }),
};

const LARGE_COPY: Check = Check {
    decide: |core, request| {
        let waits = backpressure::must_copy(core, request.db, request.command, request.args)
            || backpressure::must_batch_wait(core, request.db, request.command, request.args);
        slow_down_if(waits, core, request)
    },
    is_idle: |_, _| true,
    passes: Some(|core, request| {
        !backpressure::must_copy(core, request.db, request.command, request.args)
    }),
};

/// It comes last, because the waits before it free memory.
const RESERVATION: Check = Check {
    decide: |core, request| {
        let reserved = match request.command.name {
            _ if !request.is_external() => Ok(()),
            "exec" => reserve::transaction(core, request.id),
            _ => reserve::request(core, request.db, request.command, request.args),
        };
        reserved.map_err(Stop::Refuse)
    },
    is_idle: |_, _| true,
    passes: Some(|core, request| {
        reserve::is_short(core, request.command.group, request.bytes)
            || reserve::request(core, request.db, request.command, request.args).is_ok()
    }),
};
