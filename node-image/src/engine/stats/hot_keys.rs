//! Attributes the costs of clients' commands to their keys, for HOTKEYS and `HOLDFAST TOP`.
//!
//! As in Redis, a command's cost is divided evenly among its keys, and a script's among those that
//! it declares. Each `HOLDFAST TOP` has counters of its own, so nobody disturbs another's sample.

pub(crate) mod session;
mod sketch;
mod top;

use std::time::Instant;

use crate::engine::core::Core;
use crate::engine::dispatch::spec::KeyUse;
use crate::engine::dispatch::{Call, keys};
use session::Session;
use sketch::Key;

#[derive(Default)]
pub(crate) struct HotKeys {
    /// That of HOTKEYS, from START until RESET. Call [`refresh`] after starting or stopping it.
    pub(crate) session: Option<Box<Session>>,
    samples: top::Samples,
    wants_costs: bool,
}

/// The time of commands, and the size of their requests and replies.
#[derive(Default, Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) cpu_ns: u64,
    pub(crate) bytes: u64,
}

impl HotKeys {
    /// True while keys or slots are tracked. One flag serves both, so that a command pays one test.
    pub(crate) fn wants_costs(&self) -> bool {
        self.wants_costs
    }

    pub(crate) fn has_active_session(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_active())
    }

    pub(crate) fn is_on(&self) -> bool {
        self.has_active_session() || self.samples.count() > 0
    }

    /// How long the event loop may sleep.
    pub(crate) fn wait_ms(&self) -> u64 {
        if self.samples.count() > 0 { top::PAUSE_MS } else { u64::MAX }
    }

    pub(crate) fn append_info(&self, out: &mut String) {
        let (active, samples) = (u8::from(self.has_active_session()), self.samples.count());
        *out += &format!("hotkeys-tracking-active:{active}\r\nholdfast_top_samples:{samples}\r\n");
    }
}

/// Updates [`HotKeys::wants_costs`].
pub(crate) fn refresh(core: &mut Core) {
    core.hot_keys.wants_costs = core.slot_stats.is_on() || core.hot_keys.is_on();
}

/// Starts and ends what is due. It precedes the turn's commands, so that late ones do not count.
pub(crate) fn on_turn(core: &mut Core) {
    if core.hot_keys.is_on() || core.shared.top.has_any() {
        let now = Instant::now();
        core.hot_keys.session.iter_mut().for_each(|session| session.stop_if_due(now));
        top::advance(core, now);
        refresh(core);
    }
}

/// Records a command that has finished.
pub(crate) fn note(core: &mut Core, call: Call, args: &[&[u8]], cost: Cost) {
    // A migration or a restore is no application's traffic.
    if core.clients.get(call.id).is_none_or(|client| client.is_peer() || client.is_migration) {
        return;
    }
    let each_key = |show: &mut dyn FnMut(&[u8])| {
        keys::visit(call.command, args, |at, usage| {
            if let Some(name) = args.get(at).filter(|_| usage != KeyUse::NotKey) {
                show(name);
            }
        });
    };
    let HotKeys { session, samples, .. } = &mut core.hot_keys;
    let mut session = session.as_mut().filter(|session| session.is_active());
    let mut count = 0;
    each_key(&mut |name| {
        if count == 0 {
            session.take_if(|session| !session.admit(name, cost, core.store.random().next_u64()));
        }
        count += 1;
    });
    each_key(&mut |name| {
        let share = Cost { cpu_ns: cost.cpu_ns / count, bytes: cost.bytes / count };
        if let Some(session) = &mut session {
            // The reply has no room for a database.
            session.add(Key::new(0, name), share);
        }
        if samples.count() > 0 {
            samples.add(Key::new(call.db, name), share);
        }
    });
}
