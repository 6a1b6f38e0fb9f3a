//! Divides a request into parts, by slot or by node, and joins their replies.
//!
//! The parts go into the queue before their request, and are sent and retried like any other. A
//! request is divided only when its turn comes, so that a change of mode or of the shards between
//! two attempts does no harm.

use holdfast_wire::resp::request::encode;

use super::Client;
use super::dispatch::Route;
use super::memory::REPLY_TOO_LARGE;
use super::request::{Body, Join, Kind, Request, State, Target};
use crate::command::{Effect, Handling, Scope};
use crate::merge::{Merge, Replies};
use crate::reply;
use crate::shared::Shared;
use crate::split::{self, Division};

impl Client {
    /// Acts on the request at the cursor.
    pub(super) fn divide_by_slot(&mut self, cx: &mut Shared) -> Route {
        if !self.may_divide(cx) {
            return Route::Deferred;
        }
        let index = (self.cursor - self.first) as usize;
        let Some(request) = self.queue.get(index) else { return Route::Divided };
        let bytes = request.body.bytes(&self.input);
        let divided = match request.kind {
            Kind::Exec => split::transaction(bytes, &cx.describe).zip(Some(Merge::Positions)),
            _ => divide_command(cx, bytes),
        };
        let Some((Division { parts, positions, nested }, merge)) = divided else {
            return Route::Answer(refusal(cx, bytes));
        };
        let is_atomic = request.kind == Kind::Exec || request.effect != Effect::Read;
        if is_atomic && !cx.settings.splits_transactions {
            return Route::Answer(needs_consent(cx));
        }
        // A write should not be applied in part, if that can be foreseen.
        if let Some(part) = parts.iter().find(|part| cx.links.route(part.slot).is_none()) {
            return Route::wait_for(&cx.links, Some(part.slot));
        }
        if let Some(check) = parts.first().and_then(|part| self.check_for(cx, request, part.slot)) {
            return self.insert_parts(vec![check], None);
        }
        let parts = parts.into_iter().map(|part| Request {
            skipped: part.skipped,
            ..Request::new(
                Body::Owned(part.requests.into()),
                Target::Slot(part.slot),
                request.effect,
            )
        });
        let join =
            Join { merge, positions, nested, layout: 0, is_outdated: false, is_complete: true };
        self.insert_parts(parts.collect(), Some(join))
    }

    /// Acts on the request at the cursor.
    pub(super) fn divide_by_node(&mut self, cx: &Shared, scope: Scope, merge: Merge) -> Route {
        let (links, is_complete) = (&cx.links, cx.links.serves_every_slot());
        let is_moving = links.routing.is_contested && merge.needs_stable_slots();
        if (!is_complete || is_moving) && matches!(scope, Scope::Primaries | Scope::Nodes) {
            return Route::wait_for(links, None);
        }
        let on = |link| Target::Link { link, is_listener: scope == Scope::Listeners };
        let all = || links.established().map(|(link, _)| link);
        let by_slot = links.primaries().map(|(_, slot)| Target::Slot(slot));
        let replicas = all().filter(|link| !links.is_primary(*link)).map(on);
        let targets: Vec<Target> = match scope {
            Scope::Primaries => by_slot.collect(),
            Scope::Available => links.primaries().map(|(link, _)| on(link)).collect(),
            Scope::Nodes => by_slot.chain(replicas).collect(),
            Scope::Listeners => all().map(on).collect(),
        };
        let index = (self.cursor - self.first) as usize;
        let Some(request) = self.queue.get_mut(index) else { return Route::Divided };
        let wait = (merge == Merge::Wait).then(|| request.body.bytes(&self.input));
        let until_ms = wait.and_then(wait_timeout_ms).map(|ms| cx.now_ms.saturating_add(ms));
        let until_ms = until_ms.map(|ms| *request.extras().waits_until_ms.get_or_insert(ms));
        let part = |target| {
            let mut part = Request::new(request.body.clone(), target, request.effect);
            if until_ms.is_some() {
                part.extras().waits_until_ms = until_ms;
            }
            part
        };
        let parts = targets.into_iter().map(part).collect();
        let (positions, nested, layout) = (Vec::new(), Vec::new(), links.layout());
        let join = Join { merge, positions, nested, layout, is_outdated: false, is_complete };
        self.insert_parts(parts, Some(join))
    }

    /// Streams know their requests by position, so none that is under way may move. Without a
    /// join, the part is the check of permissions.
    fn insert_parts(&mut self, parts: Vec<Request>, join: Option<Join>) -> Route {
        let index = (self.cursor - self.first) as usize;
        if self.queue.iter().skip(index).any(|later| matches!(later.state, State::Sent(_))) {
            return Route::Wait { since_ms: None };
        }
        let Some(request) = self.queue.get_mut(index) else { return Route::Divided };
        request.state = if join.is_some() { State::Joining } else { State::Checking };
        request.extras().join = join;
        let caching = request.extras().caching.clone();
        let count = parts.len();
        for mut part in parts {
            if caching.is_some() {
                part.extras().caching.clone_from(&caching);
            }
            self.enqueue(Request { kind: Kind::Part, ..part });
        }
        self.move_last_to(index, count);
        Route::Divided
    }

    /// Moves the last `count` requests to `index`.
    fn move_last_to(&mut self, index: usize, count: usize) {
        let later = self.queue.len() - count - index;
        if later <= count {
            let moved: Vec<Request> = self.queue.drain(index..index + later).collect();
            self.queue.extend(moved);
        } else {
            let parts = self.queue.split_off(index + later);
            parts.into_iter().rev().for_each(|part| self.queue.insert(index, part));
        }
    }

    /// Makes the reply of the first request in the queue, whose parts have all been answered. It
    /// is queued again instead, if their replies do not fit together.
    pub(super) fn join(&mut self, cx: &mut Shared) {
        let mut parts = std::mem::take(&mut self.parts);
        let held_bytes = parts.iter().map(Vec::capacity).sum::<usize>();
        self.reply_bytes -= held_bytes;
        if self
            .queue
            .front()
            .is_some_and(|one| matches!(one.target, Target::Everywhere(Scope::Nodes, _)))
        {
            // A replica would invalidate tracked keys a second time.
            let primaries: Vec<_> = cx.links.routing.primaries().iter().map(|one| one.0).collect();
            self.close_streams(cx, |one| !one.is_listener && !primaries.contains(&one.link));
        }
        let Some(request) = self.queue.front_mut() else { return };
        let Some(mut join) = request.extras().join.take() else { return };
        join.is_complete &= parts.iter().all(|part| !part.is_empty());
        parts.retain(|part| !part.is_empty());
        let by_slot = request.target == Target::Slots;
        let has_moved = matches!(request.target, Target::Everywhere(Scope::Primaries, _))
            && join.merge.needs_stable_slots()
            && join.layout != cx.links.layout()
            && !parts.iter().any(|part| reply::is_error(part));
        let (kind, effect) = (request.kind, request.effect);
        if parts.is_empty() && effect != Effect::Read && kind == Kind::Plain {
            return self.give_up(cx, self.first, None);
        } else if parts.is_empty() || has_moved || join.is_outdated {
            request.extras().has_run |= has_moved && effect != Effect::Read;
            return self.queue_again(cx, self.first, "");
        } else if join.merge.decodes() && held_bytes > cx.budget.reply_bytes_max() / 4 {
            return self.answer(self.first, reply::error(REPLY_TOO_LARGE));
        }
        let bytes = if by_slot { Vec::new() } else { request.body.bytes(&self.input).to_vec() };
        let args = split::requests(&bytes).pop().unwrap_or_default();
        let merged = join.merge.apply(&Replies {
            parts: &parts,
            positions: &join.positions,
            args: &args,
            is_complete: join.is_complete,
            is_write: effect != Effect::Read && !matches!(kind, Kind::Monitor),
            salt: cx.stats.requests as usize,
        });
        let reply = match kind {
            Kind::Subscribe(_) | Kind::Unsubscribe(_) | Kind::Monitor => {
                self.on_listeners_answered(cx, &args, merged, &parts)
            }
            Kind::Exec => {
                drop(parts);
                split::join_nested(merged, &join.nested)
            }
            _ if join.merge == Merge::Wait => self.on_waited(cx, &args, merged),
            _ => merged,
        };
        if !reply::is_error(&reply) {
            self.behind_ms = cx.now_ms;
        }
        self.answer(self.first, reply);
    }

    /// A new primary would count its replicas without knowing of a write that its predecessor lost.
    /// On a direct connection, the client would have been disconnected.
    fn on_waited(&mut self, cx: &Shared, args: &[&[u8]], merged: Vec<u8>) -> Vec<u8> {
        if reply::is_error(&merged) {
            return merged;
        }
        let is_aof = reply::is_aggregate(&merged);
        if self.write_term.take_if(|term| *term != cx.links.terms()).is_some() {
            return if is_aof { b"*2\r\n:0\r\n:0\r\n".to_vec() } else { b":0\r\n".to_vec() };
        }
        // The last number in the reply, and the last before the timeout, are those of replicas.
        let reached = reply::integer(reply::elements(&merged).last().unwrap_or(&merged));
        let wanted = args.iter().nth_back(1).and_then(|arg| str::from_utf8(arg).ok()?.parse().ok());
        if reached >= wanted.max(Some(1)) {
            self.write_term = None;
        }
        merged
    }
}

/// The timeout of `WAIT` or `WAITAOF`, unless it has none. The nodes refuse an invalid one.
fn wait_timeout_ms(request: &[u8]) -> Option<u64> {
    let text = str::from_utf8(split::requests(request).pop()?.pop()?).ok()?;
    let is_plain = |ms: &u32| *ms > 0 && ms.to_string() == text;
    text.parse().ok().filter(is_plain).map(u64::from)
}

/// `WAIT` or `WAITAOF` with another timeout.
pub(super) fn with_timeout(request: &[u8], timeout_ms: u64) -> Body {
    let text = timeout_ms.to_string();
    let mut args = split::requests(request).pop().unwrap_or_default();
    args.last_mut().into_iter().for_each(|last| *last = text.as_bytes());
    Body::owned(&encode(&args))
}

/// The error for requests that cannot be divided. A hash tag does not help one for all shards.
fn refusal(cx: &mut Shared, bytes: &[u8]) -> Vec<u8> {
    let requests = split::requests(bytes);
    for args in &requests {
        let Ok(command) = (cx.describe)(args, &mut Vec::new()) else { continue };
        let name = String::from_utf8_lossy(args.first().copied().unwrap_or_default());
        if command.needs_all_shards() {
            cx.stats.cross_slot += 1;
            let remedy = if requests.len() > 1 { "no transaction for it, or " } else { "" };
            return reply::error(&format!(
                "CROSSSLOT {} concerns all shards, and cannot run on them atomically. Use \
                 {remedy}standalone mode.",
                name.to_uppercase()
            ));
        }
        // Only a missing argument keeps such a command from being divided.
        if requests.len() == 1
            && matches!(command.handling, Handling::Split(one) if !one.is_counted)
        {
            let name = name.to_lowercase();
            return reply::error(&format!("ERR wrong number of arguments for '{name}' command"));
        }
    }
    cx.cross_slot_error()
}

/// The error for what could be divided, but might then be seen or left half done.
fn needs_consent(cx: &mut Shared) -> Vec<u8> {
    let error = cx.cross_slot_error();
    let text = String::from_utf8_lossy(reply::text(&error).unwrap_or_default());
    reply::error(&format!("{text} If it need not be atomic, set gateway.splitTransactions."))
}

fn divide_command(cx: &mut Shared, bytes: &[u8]) -> Option<(Division, Merge)> {
    let args = split::requests(bytes).pop()?;
    cx.keys.clear();
    let Handling::Split(split) = (cx.describe)(&args, &mut cx.keys).ok()?.handling else {
        return None;
    };
    Some((split::command(split, &args, &cx.keys)?, split.merge))
}
