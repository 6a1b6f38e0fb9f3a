//! Connection commands: authentication, protocol version and database selection.

use holdfast_store::number::parse_i64;
use holdfast_wire::resp::Protocol;
use holdfast_wire::state::NodeRole;

use super::parse::integer_32;
use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::REDIS_VERSION;
use crate::engine::acl::{self, mounted};
use crate::engine::clients::{ClientKind, peers, watch};
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::standby;

const COMMON: Flags = Flags::LOADING.and(Flags::STALE).and(Flags::FAST);

/// Flags of the commands that are allowed before authentication.
const GREETING: Flags = COMMON.and(Flags::NOSCRIPT).and(Flags::NO_AUTH).and(Flags::ALLOW_BUSY);

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "auth",
        arity: -2,
        flags: GREETING,
        since: "1.0.0",
        summary: "Authenticates the connection.",
        complexity: "O(N) where N is the number of passwords defined for the user",
        handler: auth,
        ..CONNECTION
    },
    Command {
        name: "hello",
        arity: -1,
        flags: GREETING,
        since: "6.0.0",
        summary: "Selects the protocol version, and optionally authenticates and names the connection.",
        handler: hello,
        ..CONNECTION
    },
    Command {
        name: "ping",
        arity: -1,
        flags: Flags::FAST,
        since: "1.0.0",
        summary: "Returns PONG, or its argument.",
        handler: ping,
        ..CONNECTION
    },
    Command {
        name: "echo",
        arity: 2,
        flags: COMMON,
        since: "1.0.0",
        summary: "Returns its argument.",
        handler: echo,
        ..CONNECTION
    },
    Command {
        name: "select",
        arity: 2,
        flags: COMMON,
        since: "1.0.0",
        summary: "Selects the database of the connection.",
        handler: select,
        ..CONNECTION
    },
    Command {
        name: "quit",
        arity: -1,
        flags: GREETING,
        since: "1.0.0",
        summary: "Closes the connection after its pending replies.",
        handler: quit,
        ..CONNECTION
    },
    Command {
        name: "reset",
        arity: 1,
        flags: GREETING,
        since: "6.2.0",
        summary: "Resets the connection to its initial state.",
        handler: reset,
        ..CONNECTION
    },
    Command {
        name: "asking",
        arity: 1,
        flags: Flags::FAST,
        since: "3.0.0",
        summary: "Allows the next command to access a slot that is being imported.",
        group: Group::Cluster,
        extra_categories: super::Categories::CONNECTION,
        handler: asking,
        ..Command::BLANK
    },
    Command {
        name: "readonly",
        arity: 1,
        flags: COMMON,
        since: "3.0.0",
        summary: "Enables reads from a replica on this connection.",
        group: Group::Cluster,
        extra_categories: super::Categories::CONNECTION,
        handler: readonly,
        ..Command::BLANK
    },
    Command {
        name: "readwrite",
        arity: 1,
        flags: COMMON,
        since: "3.0.0",
        summary: "Disables reads from a replica on this connection.",
        group: Group::Cluster,
        extra_categories: super::Categories::CONNECTION,
        handler: readwrite,
        ..Command::BLANK
    },
];

const CONNECTION: Command = Command { group: Group::Connection, ..Command::BLANK };

const WRONG_PASSWORD: CommandError =
    CommandError::new("WRONGPASS invalid username-password pair or user is disabled.");

fn auth(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (user, password) = match args {
        [_, password] => {
            if ctx.core.acl.default_user().no_password {
                return Err(CommandError::new(
                    "ERR AUTH <password> called without any password configured for the default \
                     user. Are you sure your configuration is correct?",
                ));
            }
            (&b"default"[..], *password)
        }
        [_, user, password] => (*user, *password),
        _ => return Err(CommandError::SYNTAX),
    };
    authenticate(ctx, user, password)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn authenticate(ctx: &mut Ctx<'_>, user: &[u8], password: &[u8]) -> Result<(), CommandError> {
    let id = ctx.client;
    let as_peer = mounted::authenticate_peer(ctx.core, user, password);
    let is_peer = as_peer.is_some();
    if !is_peer {
        peers::reject_surplus(ctx.core, id)?;
    }
    let Some(user) = as_peer.or_else(|| ctx.core.acl.authenticate(user, password)) else {
        ctx.core.shared.stats.auth_failures.add(1);
        let command = ctx.args.first().copied().unwrap_or_default().to_vec();
        acl::log_refusal(ctx.core, id, "auth", "toplevel", command, user.to_vec());
        return Err(WRONG_PASSWORD);
    };
    if let Some(client) = ctx.core.clients.get_mut(id) {
        client.log_in(user, is_peer);
    }
    Ok(())
}

/// What a HELLO asks for.
#[derive(Default)]
struct Hello<'a> {
    protocol: Option<Protocol>,
    credentials: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

fn parse_hello<'a>(args: &[&'a [u8]]) -> Result<Hello<'a>, CommandError> {
    let mut hello = Hello::default();
    let mut rest = args.get(1..).unwrap_or_default();
    if let Some((version, others)) = rest.split_first() {
        let number = parse_i64(version)
            .ok_or(CommandError::new("ERR Protocol version is not an integer or out of range"))?;
        hello.protocol = Some(match number {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Err(CommandError::new("NOPROTO unsupported protocol version")),
        });
        rest = others;
    }
    loop {
        match rest {
            [] => return Ok(hello),
            [arg, user, password, others @ ..] if arg.eq_ignore_ascii_case(b"auth") => {
                hello.credentials = Some((user, password));
                rest = others;
            }
            [arg, name, others @ ..] if arg.eq_ignore_ascii_case(b"setname") => {
                super::client::check_name(name)?;
                hello.name = Some(name);
                rest = others;
            }
            [arg, ..] => {
                let arg = String::from_utf8_lossy(arg);
                return Err(CommandError::text(format!(
                    "ERR Syntax error in HELLO option '{arg}'"
                )));
            }
        }
    }
}

fn hello(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let hello = parse_hello(args)?;
    if let Some((user, password)) = hello.credentials {
        authenticate(ctx, user, password)?;
    }
    let id = ctx.client;
    let Some(client) = ctx.core.clients.get_mut(id) else { return Ok(Outcome::Done) };
    if !client.authenticated {
        return Err(CommandError::new(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = hello.name {
        client.name = name.to_vec();
    }
    if let Some(protocol) = hello.protocol {
        client.protocol = protocol;
        ctx.reply.set_protocol(protocol);
    }
    let version = if client.protocol == Protocol::Resp3 { 3 } else { 2 };
    let (shown_id, is_direct) = (client.shown_id(), !client.is_stream());
    let mode = if ctx.core.is_sharded() && is_direct { "cluster" } else { "standalone" };
    let role = match role(ctx.core) {
        NodeRole::Replica if is_direct => "replica",
        _ => "master",
    };
    let reply = &mut *ctx.reply;
    let zone = ctx.core.config.text(crate::config::Name::AvailabilityZone);
    reply.map(7 + usize::from(!zone.is_empty()));
    for (key, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
        reply.bulk_str(key);
        reply.bulk_str(value);
    }
    reply.bulk_str("proto");
    reply.integer(version);
    reply.bulk_str("id");
    reply.integer(shown_id as i64);
    for (key, value) in [("mode", mode), ("role", role)] {
        reply.bulk_str(key);
        reply.bulk_str(value);
    }
    reply.bulk_str("modules");
    super::types::write_modules(reply);
    if !zone.is_empty() {
        reply.bulk_str("availability_zone");
        reply.bulk_str(zone);
    }
    Ok(Outcome::Done)
}

/// This node's replication role.
pub(crate) fn role(core: &Core) -> NodeRole {
    if core.replication.is_replica() { NodeRole::Replica } else { NodeRole::Primary }
}

fn ping(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.origin != Origin::Client {
        standby::ledger::replay(ctx.core, ctx.origin, args);
    }
    let listens = ctx.core.clients.get(ctx.client).is_some_and(|c| !c.subscriptions.is_empty());
    if listens && !ctx.reply.is_resp3() && args.len() <= 2 {
        // A subscribed client expects the reply in the shape of a message.
        ctx.reply.array(2);
        ctx.reply.bulk(b"pong");
        ctx.reply.bulk(args.get(1).copied().unwrap_or_default());
        return Ok(Outcome::Done);
    }
    match args {
        [_] => ctx.reply.simple("PONG"),
        [_, text] => ctx.reply.bulk(text),
        _ => return Err(CommandError::wrong_arity("ping")),
    }
    Ok(Outcome::Done)
}

fn echo(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if let [_, text] = args {
        ctx.reply.bulk(text);
    }
    Ok(Outcome::Done)
}

fn select(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let number = i64::from(integer_32(args.get(1).copied().unwrap_or_default())?);
    if number != 0 && !ctx.core.allows_databases(ctx.client) {
        return Err(CommandError::new("ERR SELECT is not allowed in cluster mode"));
    }
    let db = database(ctx, number)?;
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        client.db = db;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// The database of that number.
pub(super) fn database(ctx: &mut Ctx<'_>, number: i64) -> Result<usize, CommandError> {
    let db = usize::try_from(number).ok().filter(|db| ctx.core.open_database(ctx.client, *db));
    db.ok_or(CommandError::DB_OUT_OF_RANGE)
}

fn quit(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.reply.ok();
    ctx.core.close_after_reply(ctx.client);
    Ok(Outcome::Done)
}

fn reset(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let id = ctx.client;
    watch::discard(ctx.core, id);
    ctx.core.unsubscribe_all(id);
    ctx.core.stop_tracking(id);
    ctx.core.stop_monitoring(id);
    let open = ctx.core.acl.is_open();
    let user = std::sync::Arc::clone(ctx.core.acl.default_user());
    let Some(client) = ctx.core.clients.get_mut(id) else { return Ok(Outcome::Done) };
    if client.kind != ClientKind::Normal {
        return Err(CommandError::new("ERR can only reset normal client connections"));
    }
    client.reset_settings();
    client.user = user;
    client.authenticated = open;
    client.stranger_since_ms = ctx.now_ms;
    client.owed_bytes = client.output.len() + ctx.reply.len();
    ctx.reply.set_protocol(Protocol::Resp2);
    ctx.reply.simple("RESET");
    Ok(Outcome::Done)
}

fn only_in_cluster(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    if ctx.core.is_sharded() {
        Ok(())
    } else {
        Err(CommandError::new("ERR This instance has cluster support disabled"))
    }
}

fn asking(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    only_in_cluster(ctx)?;
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        client.asking = true;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn set_readonly(ctx: &mut Ctx<'_>, readonly: bool) -> Result<Outcome, CommandError> {
    // A client that replicas redirect to the primary sends READONLY to stay on the replica.
    if !ctx.core.clients.get(ctx.client).is_some_and(|client| client.redirects) {
        only_in_cluster(ctx)?;
    }
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        client.readonly = readonly;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn readonly(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    set_readonly(ctx, true)
}

fn readwrite(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    set_readonly(ctx, false)
}
