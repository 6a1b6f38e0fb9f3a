//! The HOLDFAST subcommands for the backup agent.

use holdfast_store::Value;
use holdfast_store::rdb::dump_payload;
use holdfast_store::store::ExpiryRule;
use holdfast_wire::log_mark::Position;
use holdfast_wire::slot::Slot;

use crate::commands::parse::integer;
use crate::commands::{CommandError, Ctx};
use crate::config::Name;
use crate::engine::acl;
use crate::engine::core::Core;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::migration::bootstrap;
use crate::engine::replication::marks;
use crate::net::listen::read_port;

/// `HOLDFAST POSITION`
pub(super) fn position(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    let (core, config) = (&*ctx.core, &ctx.core.config);
    let history = core.replication.history;
    let position = Position {
        cluster_id: config.text(Name::HoldfastClusterId).to_owned(),
        is_serving: marks::is_serving(core),
        stream: history.id().to_string(),
        offset: core.log.end(),
        fork: history.second().map(|(id, until)| (id.to_string(), until)),
        time_ms: ctx.now_ms,
        read_ports: (!core.is_sharded())
            .then(|| (read_port(config, false), read_port(config, true))),
        databases: config.cluster_databases().unwrap_or_else(|| config.databases()),
        max_memory_bytes: core.memory.limit as u64,
        keys: core.store.total_len() as u64,
        is_closed: config.yes(Name::HoldfastBootstrap),
        is_full: core.memory.limit > 0 && core.memory.is_short,
        expects_observer: marks::expects_observer(core),
    };
    ctx.reply.bulk_str(&serde_json::json!(position).to_string());
    DONE
}

/// `HOLDFAST LOAD-BEGIN` and `HOLDFAST LOAD-CONTINUE`
pub(super) fn begin(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    // A refusal must not end the load that is in progress.
    acl::check_implied(ctx.core, ctx.client, "flushall")?;
    acl::check_implied(ctx.core, ctx.client, "function|flush")?;
    if args[1].eq_ignore_ascii_case(b"load-continue") {
        bootstrap::take_over(ctx.core, ctx.client)?;
    } else {
        bootstrap::begin(ctx.core, ctx.client)?;
    }
    ctx.reply.ok();
    DONE
}

/// `HOLDFAST LOAD requests`
pub(super) fn load(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    bootstrap::feed(ctx.core, ctx.client, args[2])?;
    ctx.reply.ok();
    DONE
}

/// `HOLDFAST LOAD-DUMP db key`: the payload and the expiry time or -1, even of an expired key.
pub(super) fn dump(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    acl::check_implied(ctx.core, ctx.client, "dump")?;
    check_closed(ctx.core)?;
    let db = database(ctx, args[2])?;
    if let Some(stored) = ctx.core.store.stored_key(db, args[3]) {
        let (value, mut reservation) = (stored.value(), ctx.reservation());
        if let Value::String(text) = value.as_ref() {
            // A string of up to this size is also in the compressor's buffer.
            reservation.defer(text.len().min(holdfast_store::rdb::COMPRESS_UP_TO_BYTES))?;
        }
        reservation.check_payload(&value, &ctx.core.store.limits(), 1)?;
    }
    let store = &mut ctx.core.store;
    store.set_expiry_rule(ExpiryRule::Ignore);
    let expiry_ms = store.expiry_ms(db, args[3], ctx.now_ms).flatten();
    let limits = store.limits();
    ctx.reply.array(2);
    match store.get_quietly(db, args[3], ctx.now_ms) {
        Some(value) => ctx.reply.bulk_shared(&dump_payload(value, &limits).into()),
        None => ctx.reply.null(),
    }
    ctx.reply.integer(expiry_ms.unwrap_or(-1));
    ctx.core.choose_expiry_rule();
    DONE
}

/// `HOLDFAST LOAD-SCAN db cursor slot`: the next cursor and some keys, even expired ones. The slot
/// -1 stands for all.
pub(super) fn scan(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    const BUCKETS: usize = 1000;
    acl::check_implied(ctx.core, ctx.client, "scan")?;
    check_closed(ctx.core)?;
    let (db, mut next) = (database(ctx, args[2])?, integer(args[3])? as u64);
    let (slot, store, mut keys) = (Slot::new(integer(args[4])? as u64), &ctx.core.store, vec![]);
    for _ in 0..BUCKETS {
        next = match slot {
            Some(slot) => store.scan_slot(db, slot, next, |one| keys.push(one.key.to_vec())),
            None => store.scan(db, next, 1, |one| keys.push(one.key.to_vec())),
        };
        if next == 0 {
            break;
        }
    }
    ctx.reply.array(2);
    ctx.reply.integer(next as i64);
    ctx.reply.array(keys.len());
    keys.iter().for_each(|key| ctx.reply.bulk(key));
    DONE
}

fn check_closed(core: &Core) -> Result<(), CommandError> {
    if core.replication.standby.is_on() { Ok(()) } else { bootstrap::check(core) }
}

fn database(ctx: &Ctx<'_>, arg: &[u8]) -> Result<usize, CommandError> {
    let db = usize::try_from(integer(arg)?).ok();
    db.filter(|db| *db < ctx.core.store.config().databases).ok_or(CommandError::DB_OUT_OF_RANGE)
}

/// `HOLDFAST LOAD-END`
pub(super) fn end(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    bootstrap::end(ctx.core).map_err(|why| CommandError::text(format!("ERR {why}")))?;
    ctx.reply.ok();
    DONE
}
