//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
//!
//! `engine/clients/tracking.rs` sends the invalidation messages.

use holdfast_store::number::parse_i64;

use super::me;
use crate::commands::parse::is_keyword;
use crate::commands::{CommandError, Ctx};
use crate::engine::clients::tracking::{Tracking, redirection};
use crate::engine::keyspace::access::{CommandResult, DONE};

fn text(text: &'static str) -> CommandError {
    CommandError::new(text)
}

fn redirect(ctx: &Ctx<'_>, before: Option<u64>, arg: &[u8]) -> Result<Option<u64>, CommandError> {
    if before.is_some() {
        return Err(text("ERR A client can only redirect to a single other client"));
    }
    let serial = parse_i64(arg).ok_or(CommandError::NOT_AN_INTEGER)?;
    let known = u64::try_from(serial).ok().filter(|s| ctx.core.clients.by_serial(*s).is_some());
    // It must exist now, so that a mistake is seen at once.
    let missing = text("ERR The client ID you want redirect to does not exist");
    known.map(Some).ok_or(missing)
}

fn parse(ctx: &Ctx<'_>, args: &[&[u8]]) -> Result<(Tracking, Vec<Vec<u8>>), CommandError> {
    let mut requested = Tracking::default();
    let mut prefixes = Vec::new();
    let mut rest = args;
    loop {
        rest = match rest {
            [] => return Ok((requested, prefixes)),
            [arg, serial, others @ ..] if is_keyword(arg, "REDIRECT") => {
                requested.redirect = redirect(ctx, requested.redirect, serial)?;
                others
            }
            [arg, prefix, others @ ..] if is_keyword(arg, "PREFIX") => {
                prefixes.push(prefix.to_vec());
                others
            }
            [arg, others @ ..] => {
                let option = [
                    ("BCAST", &mut requested.broadcast),
                    ("OPTIN", &mut requested.opt_in),
                    ("OPTOUT", &mut requested.opt_out),
                    ("NOLOOP", &mut requested.no_loop),
                ];
                let option = option.into_iter().find(|(name, _)| is_keyword(arg, name));
                *option.ok_or(CommandError::SYNTAX)?.1 = true;
                others
            }
        };
    }
}

/// Rejects options that conflict with each other or with the current tracking settings.
fn check(
    requested: &Tracking,
    prefixes: &[Vec<u8>],
    before: Option<&Tracking>,
) -> Result<(), CommandError> {
    if !requested.broadcast && !prefixes.is_empty() {
        return Err(text("ERR PREFIX option requires BCAST mode to be enabled"));
    }
    if before.is_some_and(|before| before.broadcast != requested.broadcast) {
        return Err(text(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
             and then re-enabling it with a different mode.",
        ));
    }
    if requested.broadcast && (requested.opt_in || requested.opt_out) {
        return Err(text("ERR OPTIN and OPTOUT are not compatible with BCAST"));
    }
    if requested.opt_in && requested.opt_out {
        return Err(text("ERR You can't specify both OPTIN mode and OPTOUT mode"));
    }
    let switches = |before: &Tracking| {
        (requested.opt_in && before.opt_out) || (requested.opt_out && before.opt_in)
    };
    if before.is_some_and(switches) {
        return Err(text(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, \
             and then re-enabling it with a different mode.",
        ));
    }
    for (at, prefix) in prefixes.iter().enumerate() {
        let overlaps = |other: &&Vec<u8>| prefix.starts_with(other) || other.starts_with(prefix);
        let old = before.and_then(|before| before.prefixes.iter().find(overlaps));
        if let Some(old) = old {
            return Err(collision(prefix, "an existing prefix", old));
        }
        if let Some(other) = prefixes.iter().skip(at + 1).find(overlaps) {
            return Err(collision(prefix, "another provided prefix", other));
        }
    }
    Ok(())
}

fn collision(prefix: &[u8], what: &str, other: &[u8]) -> CommandError {
    CommandError::text(format!(
        "ERR Prefix '{}' overlaps with {what} '{}'. Prefixes for a single client must not overlap.",
        String::from_utf8_lossy(prefix),
        String::from_utf8_lossy(other)
    ))
}

/// `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX p...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`
pub(crate) fn tracking(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut requested, prefixes) = parse(ctx, args.get(3..).unwrap_or_default())?;
    let on = super::on_or_off(args.get(2))?;
    if on {
        check(&requested, &prefixes, me(ctx)?.tracking.as_deref())?;
        requested.prefixes = prefixes.into_iter().collect();
        ctx.core.start_tracking(ctx.client, requested);
    } else {
        ctx.core.stop_tracking(ctx.client);
    }
    ctx.reply.ok();
    DONE
}

/// `CLIENT CACHING YES|NO`
pub(super) fn caching(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let option = args.get(2).copied().unwrap_or_default();
    let tracking = me(ctx)?.tracking.as_deref_mut().filter(|t| t.opt_in || t.opt_out);
    let tracking = tracking.ok_or(text(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
         OPTOUT mode enabled",
    ))?;
    if is_keyword(option, "YES") {
        if !tracking.opt_in {
            return Err(text(
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            ));
        }
    } else if is_keyword(option, "NO") {
        if !tracking.opt_out {
            return Err(text(
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            ));
        }
    } else {
        return Err(CommandError::SYNTAX);
    }
    tracking.caching = true;
    ctx.reply.ok();
    DONE
}

/// `CLIENT GETREDIR`
pub(super) fn getredir(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    let serial = redirection(me(ctx)?.tracking.as_deref());
    ctx.reply.integer(serial);
    DONE
}

/// `CLIENT TRACKINGINFO`
pub(super) fn trackinginfo(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    let tracking = me(ctx)?.tracking.as_deref().cloned();
    let mut flags = vec![if tracking.is_some() { "on" } else { "off" }];
    let requested = tracking.clone().unwrap_or_default();
    let all = [
        (requested.broadcast, "bcast"),
        (requested.opt_in, "optin"),
        (requested.opt_in && requested.caching, "caching-yes"),
        (requested.opt_out, "optout"),
        (requested.opt_out && requested.caching, "caching-no"),
        (requested.no_loop, "noloop"),
        (requested.broken, "broken_redirect"),
    ];
    flags.extend(all.iter().filter(|(on, _)| *on).map(|(_, name)| name));
    ctx.reply.map(3);
    ctx.reply.bulk_str("flags");
    ctx.reply.set(flags.len());
    flags.iter().for_each(|flag| ctx.reply.bulk_str(flag));
    ctx.reply.bulk_str("redirect");
    ctx.reply.integer(redirection(tracking.as_ref()));
    ctx.reply.bulk_str("prefixes");
    ctx.reply.array(requested.prefixes.len());
    requested.prefixes.iter().for_each(|prefix| ctx.reply.bulk(prefix));
    DONE
}
