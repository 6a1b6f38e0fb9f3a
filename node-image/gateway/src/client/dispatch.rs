//! Sends a client's requests to the nodes, in sequence, and fails those that wait too long.

use holdfast_wire::gateway::Frame;
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::Slot;

use super::expand::with_timeout;
use super::request::{Body, Kind, Request, State, Target};
use super::streams::Pending;
use super::{Client, Exclusive};
use crate::command::Effect;
use crate::links::{Link, Links, SILENCE_MS};
use crate::mutant::Mutant;
use crate::shared::Shared;

/// The version of no route. Nothing follows a request that was sent by it, until that is answered.
const DETOUR: u64 = 0;

/// The pipeline that each stream may still have on a congested link.
const CONGESTED_BYTES: usize = 1024;

/// What can be done with an unsent request now.
pub(super) enum Route {
    Link {
        link: usize,
        is_listener: bool,
    },
    /// Its parts have been put before it.
    Divided,
    /// It waits for memory, which is no reason to fail.
    Deferred,
    Answer(Vec<u8>),
    /// No node can take it, perhaps since a time that is known.
    Wait {
        since_ms: Option<u64>,
    },
}

impl Route {
    /// `None` waits for every slot.
    pub(super) fn wait_for(links: &Links, slot: Option<Slot>) -> Self {
        Route::Wait { since_ms: links.routing.unserved_since_ms(slot) }
    }
}

/// Whether the first slot is unavailable, but no longer than in a switchover or a slow command.
fn is_home_pausing(cx: &Shared) -> bool {
    let (links, slot) = (&cx.links, Slot(0));
    match links.routing.owner(slot) {
        Some(owner) => !links.answers(owner) && links.get(owner).is_some_and(|it| !it.is_stalled),
        None => links
            .routing
            .unserved_since_ms(Some(slot))
            .is_some_and(|ms| cx.now_ms < ms + SILENCE_MS),
    }
}

impl Client {
    pub(super) fn dispatch(&mut self, cx: &mut Shared) {
        self.is_waiting = false;
        if self.session.is_none() {
            return self.wait_for_session(cx);
        }
        self.cursor = self.cursor.max(self.first);
        while let Some(state) = self.request_mut(self.cursor).map(|request| request.state) {
            match state {
                State::Unsent if self.try_to_send(cx) => {}
                State::Unsent | State::Checking | State::Last => return,
                State::Sent(_) if cx.settings.is(Mutant::OvertakesRetry) => self.cursor += 1,
                // It may come back, and must then not find that a later request has overtaken it.
                State::Sent(version) if version != self.version => return,
                _ => self.cursor += 1,
            }
        }
    }

    /// Without a node, not even the limits of its requests are known.
    fn wait_for_session(&mut self, cx: &mut Shared) {
        self.is_waiting = !self.input.is_empty() && self.streams.is_empty();
        if self.is_waiting && cx.now_ms >= self.active_ms + cx.settings.request_timeout_ms {
            let (error, is_silent) = (cx.unavailable_error(""), cx.settings.closes_on_failure);
            self.enqueue(Request { state: State::Last, is_silent, ..Request::unsolicited(error) });
        }
    }

    /// Acts on the request at the cursor. Returns false if it remains unsent.
    fn try_to_send(&mut self, cx: &mut Shared) -> bool {
        let (sequence, version, is_dismissed) = (self.cursor, self.version, self.is_dismissed);
        let is_leaving = self.has_ended || self.exclusive == Some(Exclusive::Stopping);
        let (behind_ms, part_ms) = (self.behind_ms, self.part_answered_ms);
        let Some(request) = self.request_mut(sequence) else { return false };
        if is_dismissed || is_leaving && request.kind == Kind::Blocking {
            request.state = State::Last;
            return true;
        }
        let (target, timeout_ms) = (request.target, cx.settings.request_timeout_ms);
        let extras = request.extras.as_deref();
        let delayed_ms = extras.and_then(|extras| extras.delayed_ms);
        let due_ms = if request.kind == Kind::Part { behind_ms.max(part_ms) } else { behind_ms };
        let is_overdue = delayed_ms.is_some_and(|ms| cx.now_ms >= ms.max(due_ms) + timeout_ms);
        let refusal = extras.and_then(|extras| extras.refusal.as_ref());
        let is_resting = refusal.is_some_and(|r| r.version == version && cx.now_ms < r.retry_ms);
        let asked = extras.and_then(|extras| cx.links.of_node(&extras.ask?.to_string()));
        let route = match (target, asked) {
            (Target::Stream(_), _) => self.route(cx, target),
            _ if is_resting || is_overdue && refusal.is_some() => Route::Wait { since_ms: None },
            // Messages keep their sequence only while they follow one slot.
            (Target::Home, _)
                if request.effect == Effect::Write && !is_overdue && is_home_pausing(cx) =>
            {
                Route::Wait { since_ms: None }
            }
            (_, Some(link)) => Route::Link { link, is_listener: false },
            _ => self.route(cx, target),
        };
        match route {
            Route::Link { link, is_listener } => {
                let stream = self.stream(cx, link, is_listener);
                if cx.links.get(link).is_some_and(Link::is_congested) && self.is_ahead(stream) {
                    return false;
                }
                self.send(cx, stream, asked == Some(link));
            }
            Route::Divided => {}
            Route::Deferred => return false,
            Route::Answer(reply) => self.answer(sequence, reply),
            Route::Wait { since_ms } => {
                let is_down = since_ms.is_some_and(|ms| cx.now_ms >= ms + timeout_ms);
                self.is_waiting = self.keeps_waiting(cx, is_overdue, is_down);
                return !self.is_waiting;
            }
        }
        true
    }

    /// Whether a stream has enough earlier requests to wait for. No client waits for another, since
    /// that one may be blocked or not read.
    fn is_ahead(&self, stream: usize) -> bool {
        let pending = self.streams.get(stream).into_iter().flat_map(|stream| &stream.pending);
        let mut bytes = 0;
        pending.take_while(|one| one.sequence < self.cursor).any(|one| {
            bytes += one.bytes as usize;
            bytes >= CONGESTED_BYTES
        })
    }

    /// No node can take the request at the cursor. Returns false if it has got an answer instead.
    fn keeps_waiting(&mut self, cx: &mut Shared, is_overdue: bool, is_down: bool) -> bool {
        // A client that is closed at once would reconnect in a tight loop.
        let is_new = cx.settings.closes_on_failure && cx.now_ms < self.connected_ms + SILENCE_MS;
        let Some(request) = self.request_mut(self.cursor) else { return true };
        let fails = is_overdue || is_down && !is_new && request.kind != Kind::Blocking;
        let extras = request.extras();
        let delayed_ms = *extras.delayed_ms.get_or_insert(cx.now_ms);
        // A switchover must not make a list seem empty.
        let may_time_out = extras.is_blocked || cx.now_ms >= delayed_ms + SILENCE_MS;
        if may_time_out && extras.timeout_at_ms.is_some_and(|at_ms| at_ms <= cx.now_ms) {
            self.answer(self.cursor, self.null_array());
            return false;
        } else if fails {
            let refusal = extras.refusal.take().map_or_default(|refusal| refusal.text);
            let refusal = (!extras.has_run).then_some(refusal.as_str());
            self.give_up(cx, self.cursor, refusal);
        }
        !fails
    }

    /// Fails a request that no node has answered. `refusal` is `None` if it may have run.
    pub(super) fn give_up(&mut self, cx: &mut Shared, sequence: u64, refusal: Option<&str>) {
        let error = match refusal {
            Some(refusal) => cx.unavailable_error(refusal),
            None => cx.unknown_outcome_error(),
        };
        self.answer(sequence, error);
        let Some(request) = self.request_mut(sequence) else { return };
        // Workers and subscribers reconnect, but exit on an error that they do not know.
        let waits =
            matches!(request.kind, Kind::Blocking | Kind::Subscribe(_) | Kind::Unsubscribe(_));
        if waits || cx.settings.closes_on_failure {
            (request.state, request.is_silent) = (State::Last, true);
        } else if request.kind == Kind::Session {
            // Later requests would run in the former database, or as the former user.
            request.state = State::Last;
        }
    }

    #[inline]
    fn route(&mut self, cx: &mut Shared, target: Target) -> Route {
        let commands = |link| Route::Link { link, is_listener: false };
        match (target, cx.links.home()) {
            (Target::Slot(slot), _) => cx
                .links
                .route(slot)
                .map_or_else(|| Route::wait_for(&cx.links, Some(slot)), commands),
            (Target::Stream(id), _) => match self.streams.iter().find(|stream| stream.id == id) {
                Some(stream) if cx.links.answers(stream.link) => commands(stream.link),
                Some(_) => Route::Wait { since_ms: None },
                None => Route::Answer(self.null_array()),
            },
            (Target::Link { link, is_listener }, _) => {
                let is_open = cx.links.get(link).is_some_and(Link::takes_streams)
                    || self.stream_on(link, is_listener).is_some();
                if is_open { Route::Link { link, is_listener } } else { Route::Answer(Vec::new()) }
            }
            (_, None) => Route::wait_for(&cx.links, Some(Slot(0))),
            (Target::Slots, _) if cx.links.is_sharded() => self.divide_by_slot(cx),
            (Target::Everywhere(scope, merge), _) => self.divide_by_node(cx, scope, merge),
            (Target::Home | Target::Slots, Some(home)) => commands(home),
        }
    }

    /// Writes the request at the cursor, after the commands that must come directly before it.
    #[inline]
    fn send(&mut self, cx: &mut Shared, stream: usize, is_asking: bool) {
        let (sequence, terms) = (self.cursor, cx.links.terms());
        let request = self.queue.get_mut((sequence - self.first) as usize);
        let (Some(request), Some(stream)) = (request, self.streams.get_mut(stream)) else { return };
        request.state = State::Sent(if is_asking { DETOUR } else { self.version });
        let Some(link) = cx.links.get_mut(stream.link) else { return };
        // Waiting workers must not keep the link congested.
        let is_counted = request.kind != Kind::Blocking;
        let bytes = if is_counted { request.body.bytes(&self.input).len() as u32 } else { 0 };
        let offset = link.output.end();
        link.unanswered_bytes += bytes as usize;
        let mut pending = Pending { sequence, skipped: request.skipped, bytes, offset };
        let mut shortened = None;
        if let Some(extras) = &mut request.extras {
            shortened = extras.waits_until_ms.map(|at_ms| {
                with_timeout(
                    request.body.bytes(&self.input),
                    at_ms.saturating_sub(cx.now_ms).max(1),
                )
            });
            (extras.ask, extras.is_blocked) = (None, false);
            if let Some(at_ms) = extras.timeout_at_ms.filter(|_| extras.delayed_ms.is_some()) {
                link.send(&Frame::Timeout(stream.id, at_ms.saturating_sub(cx.now_ms).max(1)));
            }
            let missing = extras.scripts.iter().filter(|sha| !link.scripts.contains(*sha));
            let loads = missing.filter_map(|sha| cx.scripts.load_request(sha)).map(Body::Owned);
            let asking = is_asking.then(|| Body::owned(&encode(&["ASKING"])));
            let before: Vec<Body> = loads.chain(extras.caching.clone()).chain(asking).collect();
            before.iter().for_each(|body| stream.write(link, &self.input, body));
            pending.skipped += before.len() as u32;
        }
        stream.write(link, &self.input, shortened.as_ref().unwrap_or(&request.body));
        stream.pending.push_back(pending);
        if request.effect == Effect::Write {
            self.write_term.get_or_insert(terms);
        }
    }
}
