//! WAIT and WAITAOF. `engine/replication/wait.rs` tracks the waiting clients.

use holdfast_store::number::parse_i64;

use super::{Categories, Command, CommandError, Ctx, Flags, Outcome};
use crate::config::Name;
use crate::engine::dispatch::write_lease;
use crate::engine::replication::wait::{self, WaitTarget};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "wait",
        arity: 3,
        flags: Flags::BLOCKING,
        extra_categories: Categories::CONNECTION,
        since: "3.0.0",
        summary: "Waits until replicas have the writes of this connection.",
        handler: wait_command,
        ..Command::BLANK
    },
    Command {
        name: "waitaof",
        arity: 4,
        flags: Flags::BLOCKING,
        extra_categories: Categories::CONNECTION,
        since: "7.2.0",
        summary: "Waits until the writes of this connection are durable here and on replicas.",
        handler: wait_aof,
        ..Command::BLANK
    },
];

fn timeout_ms(arg: Option<&&[u8]>) -> Result<i64, CommandError> {
    let wrong = CommandError::new("ERR timeout is not an integer or out of range");
    match arg.and_then(|arg| parse_i64(arg)).ok_or(wrong)? {
        ..0 => Err(CommandError::new("ERR timeout is negative")),
        timeout_ms => Ok(timeout_ms),
    }
}

fn wait_command(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.replication.is_replica() {
        return Err(CommandError::new(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis \
             4.0 if a replica is configured to be writable (which is not the default) writes to \
             replicas are just local and are not propagated.",
        ));
    }
    let replicas = args.get(1).and_then(|arg| parse_i64(arg));
    let replicas = replicas.ok_or(CommandError::NOT_AN_INTEGER)?;
    let timeout_ms = timeout_ms(args.get(2))?;
    let replicas = usize::try_from(replicas).unwrap_or(0);
    begin(ctx, WaitTarget::Received { replicas }, timeout_ms)
}

/// `HOLDFAST WAIT-REPLICA timeout`: like `WAIT 1 timeout`, for the members of this shard.
pub(super) fn wait_member(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.replication.is_replica() {
        return Err(CommandError::new(
            "ERR this node is a replica; send the command to its primary",
        ));
    }
    begin(ctx, WaitTarget::Member, timeout_ms(args.get(2))?)
}

/// `WAITAOF numlocal numreplicas timeout`
fn wait_aof(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let number = |at: usize| args.get(at).and_then(|arg| parse_i64(arg));
    let local = match number(1).ok_or(CommandError::NOT_AN_INTEGER)? {
        0 => false,
        1 => true,
        _ => {
            let text = "ERR value is out of range, value must between 0 and 1";
            return Err(CommandError::new(text));
        }
    };
    let replicas = number(2).and_then(|number| usize::try_from(number).ok());
    let wrong = CommandError::new("ERR value is out of range, must be positive");
    let replicas = replicas.ok_or(wrong)?;
    let timeout_ms = timeout_ms(args.get(3))?;
    if ctx.core.now_ms.checked_add(timeout_ms).is_none() {
        return Err(CommandError::new("ERR timeout is out of range"));
    }
    if ctx.core.replication.is_replica() {
        return Err(CommandError::new(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
             replicas are just local and are not propagated.",
        ));
    }
    if local && !ctx.core.config.yes(Name::Appendonly) {
        return Err(CommandError::new(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    begin(ctx, WaitTarget::Durable { local, replicas }, timeout_ms)
}

fn begin(ctx: &mut Ctx<'_>, wanted: WaitTarget, timeout_ms: i64) -> Result<Outcome, CommandError> {
    let offset = ctx.core.log.end();
    let reached = wanted.reached(ctx.core, offset);
    if reached.is_enough || ctx.in_exec {
        reached.write(ctx.reply);
        if reached.speaks_of_writes() {
            write_lease::speaks_of_writes(ctx.core, ctx.client);
        }
        return Ok(Outcome::Done);
    }
    let deadline_ms = (timeout_ms > 0).then(|| ctx.core.now_ms.saturating_add(timeout_ms));
    Ok(wait::begin(ctx.core, ctx.client, wanted, deadline_ms))
}
