//! The commands of `holdfast-types`: their entries in the table, and the keyspace that they see.

use holdfast_store::Value;
use holdfast_types::{self as types, Access, DataType, Error, KeyArgs, Module, Object, TYPES};
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::key_slot;

use super::generic::shard_keys;
use super::{Command, CommandError, Ctx, Flags, KeySpec, KeyUse};
use crate::engine::acl;
use crate::engine::dispatch::spec::Definition;
use crate::engine::durability::dependencies;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::{has_room_for, host_has, purge_near_limit};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;
use crate::engine::search;

/// A smaller allocation is treated like any other write, which may exceed `maxmemory` once.
const RESERVE_FROM_BYTES: usize = 1 << 20;

/// The entries of all types.
pub(super) fn commands() -> Vec<Command> {
    let of_type = |it: &'static DataType| it.commands.iter().map(move |own| entry(it, own));
    TYPES.into_iter().flat_map(of_type).collect()
}

fn entry(data_type: &'static DataType, command: &'static types::Command) -> Command {
    let when = |holds: bool, flags: Flags| if holds { flags } else { Flags::NONE };
    let access = match command.access {
        Access::Read => Flags::READONLY,
        Access::Write => Flags::WRITE,
        Access::Grow => Flags::WRITE | Flags::DENYOOM,
    };
    let is_counted = command.keys.iter().any(|keys| matches!(keys, KeyArgs::Counted(..)));
    Command {
        name: command.name,
        arity: command.arity,
        flags: access | when(command.is_fast, Flags::FAST) | when(is_counted, Flags::MOVABLEKEYS),
        keys: command.keys.iter().map(key_spec).collect::<Vec<_>>().leak(),
        since: command.since,
        summary: command.summary,
        complexity: command.complexity,
        definition: Some(Definition { data_type, command }),
        handler: run,
        ..Command::BLANK
    }
}

fn key_spec(keys: &KeyArgs) -> KeySpec {
    let key_use = |usage| match usage {
        types::KeyUse::Read => KeyUse::Read,
        types::KeyUse::Update => KeyUse::Update,
        types::KeyUse::ReadWrite => KeyUse::ReadWrite,
        types::KeyUse::Delete => KeyUse::Delete,
    };
    match *keys {
        KeyArgs::One(at, usage) => KeySpec::one(at, key_use(usage)),
        KeyArgs::Range(at, last, step, usage) => KeySpec::range(at, last, step, key_use(usage)),
        KeyArgs::Counted(at, usage) => KeySpec::counted(at, key_use(usage)),
    }
}

fn run(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let command = ctx.command.definition.ok_or(CommandError::SYNTAX)?.command;
    if command.uses_other_keys && dependencies::tracks(ctx.core, ctx.client) {
        dependencies::note_use(ctx.core, None);
    }
    let db = ctx.db;
    let appends = ctx.core.search.is_used() && command.name == "json.arrappend";
    let append = if appends { search::expect_append(ctx.core, db, args) } else { None };
    match with_keyspace(ctx, db, |keys, reply| (command.handler)(keys, reply, args)) {
        Ok(()) => append.iter().for_each(|append| search::follow_append(ctx.core, append)),
        Err(error) if error == Error::FILTER_FULL && ctx.is_replay() => ctx.reply.null(),
        Err(error) => return Err(CommandError(error.0)),
    }
    DONE
}

/// Call after RENAME, COPY, MOVE or RESTORE has put a value into a key.
pub(super) fn arrived(ctx: &mut Ctx<'_>, db: usize, key: &[u8], renamed_from: Option<&[u8]>) {
    if !ctx.core.store.has_objects() {
        return;
    }
    let Some(object) = ctx.core.store.peek_object(db, key, i64::MIN) else { return };
    let hook = object.data_type().arrived;
    ctx.effect_needs(Feature::Types);
    if let Some(hook) = hook {
        with_keyspace(ctx, db, |keys, _| hook(keys, key, renamed_from));
    }
}

/// The modules that have these types, and search, in Redis.
pub(super) fn modules() -> Vec<Module> {
    let mut modules: Vec<Module> = TYPES.iter().filter_map(|data_type| data_type.module).collect();
    modules.dedup();
    modules.push(Module::SEARCH);
    modules
}

/// The reply of MODULE LIST, which is also a part of HELLO's.
pub(super) fn write_modules(reply: &mut ReplyBuf) {
    let modules = modules();
    reply.array(modules.len());
    for module in modules {
        reply.map(4);
        ["name", module.name, "ver"].into_iter().for_each(|text| reply.bulk_str(text));
        reply.integer(module.version.into());
        ["path", "", "args"].into_iter().for_each(|text| reply.bulk_str(text));
        reply.array(0);
    }
}

/// A handler reads a value while it writes the reply, so the keyspace gets a reply of its own.
fn with_keyspace<R>(
    ctx: &mut Ctx<'_>,
    db: usize,
    work: impl FnOnce(&mut dyn types::Keyspace, &mut ReplyBuf) -> R,
) -> R {
    let unused = &mut ReplyBuf::default();
    work(&mut Keyspace(Ctx { core: ctx.core, reply: unused, db, ..*ctx }), ctx.reply)
}

/// `LATEST` on the destination of a rule shows the open bucket, which its source holds.
fn invalidate_linked(ctx: &mut Ctx<'_>, key: &[u8]) {
    if ctx.core.tracking.is_used()
        && let Some(object) = ctx.core.store.peek_object(ctx.db, key, ctx.now_ms)
    {
        let linked: Vec<Vec<u8>> = object.linked_keys().into_iter().map(Vec::from).collect();
        linked.iter().for_each(|key| ctx.core.invalidate(key, Some(ctx.client)));
    }
}

struct Keyspace<'a>(Ctx<'a>);

impl types::Keyspace for Keyspace<'_> {
    fn object(&mut self, key: &[u8]) -> Result<Option<&dyn Object>, Error> {
        match self.0.keys().into_value(key) {
            None => Ok(None),
            Some(Value::Object(object)) => Ok(Some(object.as_ref())),
            Some(_) => Err(Error::WRONG_TYPE),
        }
    }

    fn update(&mut self, key: &[u8], change: &mut dyn FnMut(&mut dyn Object)) -> Result<(), Error> {
        match self.0.core.store.get_mut(self.0.db, key, self.0.now_ms).as_deref_mut() {
            None => {}
            Some(Value::Object(object)) => change(object.as_mut()),
            Some(_) => return Err(Error::WRONG_TYPE),
        }
        Ok(())
    }

    fn put(&mut self, key: &[u8], object: Box<dyn Object>) {
        self.0.keys().set_keeping_expiry(key, Value::Object(object));
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        self.0.keys().remove(key)
    }

    fn find(&mut self, term: &[u8], max: usize) -> Result<Option<Vec<Vec<u8>>>, Error> {
        let core = &*self.0.core;
        if core.is_sharded() && !core.routing.has_every_slot() && !self.is_partial() {
            return Err(Error::new(
                "CROSSSLOT A query by labels needs every slot on this shard; query each key by \
                 its name, or use standalone mode",
            ));
        }
        let Some(mut keys) = core.store.keys_with_term(self.0.db, term, max) else {
            return Ok(None);
        };
        keys.retain(|key| shard_keys::is_shown(&self.0, key) && self.0.keys().contains(key));
        Ok(Some(keys))
    }

    fn is_partial(&self) -> bool {
        // A gateway asks every shard, which it cannot do for a transaction or a script.
        shard_keys::is_partial(&self.0) && !self.0.in_exec
    }

    fn may_read(&self, key: &[u8]) -> bool {
        acl::reads_key(self.0.core, self.0.client, self.0.command, self.0.args, key)
    }

    fn shares_slot(&self, key: &[u8], other: &[u8]) -> bool {
        self.0.is_replay() || !self.0.core.is_sharded() || key_slot(key) == key_slot(other)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes < RESERVE_FROM_BYTES {
            return Ok(());
        }
        if self.0.is_replay() {
            return self.0.reserve_replayed(bytes).map_err(|error| Error::text(error.as_str()));
        }
        let (core, memory) = (&*self.0.core, &self.0.core.memory);
        // Eviction makes room afterwards, but may take only keys with a TTL.
        let evicts_any = memory.limit > 0 && memory.policy.is_some_and(|policy| !policy.volatile);
        let kept = core.counted_bytes() - if evicts_any { core.store.used_bytes() } else { 0 };
        let limit = if memory.limit > 0 && kept.saturating_add(bytes) > memory.limit {
            "'maxmemory'"
        } else if has_room_for(bytes)
            && host_has(bytes.saturating_add(holdfast_types::promised_bytes()))
        {
            return Ok(());
        } else {
            "the free memory"
        };
        Err(Error::text(format!("OOM the value needs {bytes} more bytes, which exceeds {limit}")))
    }

    fn spare_bytes(&self) -> usize {
        self.0.reservation().left()
    }

    fn purge_hook(&self) -> fn() {
        purge_near_limit
    }

    fn changed(&mut self, key: &[u8], event: &str) {
        let ctx = &mut self.0;
        ctx.touched(key);
        dependencies::note_key(ctx.core, key);
        invalidate_linked(ctx, key);
        match ctx.command.definition {
            _ if event.is_empty() => return,
            Some(it) if it.data_type.module.is_none() => ctx.notify(Class::Array, event, key),
            _ => ctx.notify(Class::Module, event, key),
        }
        ctx.notify_if_gone(key);
    }

    fn log(&mut self, args: &[&[u8]]) {
        self.0.effect_needs(Feature::Types);
        self.0.effect(args);
    }

    fn is_replay(&self) -> bool {
        self.0.is_replay()
    }

    fn now_ms(&self) -> i64 {
        self.0.now_ms
    }

    fn seed(&mut self) -> u64 {
        self.0.core.store.random().next_u64()
    }
}
