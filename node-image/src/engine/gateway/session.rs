//! The state of a connection, as it travels between nodes through the gateway.
//!
//! It is a JSON object. A missing field has the value of a new connection, and an unknown one is
//! ignored, so nodes of different releases understand each other.

use std::sync::Arc;

use holdfast_wire::gateway::{End, Frame, PAYLOAD_BYTES_MAX, Session};
use holdfast_wire::resp::Protocol;
use serde_json::{Value, json};

use super::{ending, permissions};
use crate::engine::clients::tracking::Tracking;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;

/// What the gateway knows of a stream's session.
#[derive(Debug, Default)]
pub(super) struct Reported {
    state: State,
    /// A request has run that may have changed it.
    pub(super) is_stale: bool,
}

#[derive(Debug, Default, PartialEq)]
struct State {
    user: Vec<u8>,
    is_authenticated: bool,
    is_resp3: bool,
    db: usize,
    name: Vec<u8>,
    lib_name: Vec<u8>,
    lib_version: Vec<u8>,
    no_evict: bool,
    no_touch: bool,
    redirects: bool,
    skips_commit: bool,
    tracking: Option<TrackingMode>,
}

#[derive(Debug, PartialEq)]
struct TrackingMode {
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
    prefixes: Vec<Vec<u8>>,
}

/// Text if it is UTF-8, and otherwise an array of bytes.
fn bytes_to_json(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| json!(bytes), Value::from)
}

fn bytes_from_json(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.clone().into_bytes()),
        other => other.as_array()?.iter().map(|byte| byte.as_u64()?.try_into().ok()).collect(),
    }
}

impl State {
    fn of(client: &Client) -> Self {
        State {
            user: client.user.name.clone(),
            is_authenticated: client.authenticated,
            is_resp3: client.protocol == Protocol::Resp3,
            db: client.db,
            name: client.name.clone(),
            lib_name: client.lib_name.clone(),
            lib_version: client.lib_version.clone(),
            no_evict: client.no_evict,
            no_touch: client.no_touch,
            redirects: client.redirects,
            skips_commit: client.skips_commit,
            tracking: client.tracking.as_deref().map(|tracking| TrackingMode {
                broadcast: tracking.broadcast,
                opt_in: tracking.opt_in,
                opt_out: tracking.opt_out,
                no_loop: tracking.no_loop,
                prefixes: tracking.prefixes.iter().cloned().collect(),
            }),
        }
    }

    fn encode(&self) -> Session {
        let tracking = self.tracking.as_ref().map(|mode| {
            let prefixes: Vec<_> = mode.prefixes.iter().map(|one| bytes_to_json(one)).collect();
            json!({
                "broadcast": mode.broadcast,
                "opt_in": mode.opt_in,
                "opt_out": mode.opt_out,
                "no_loop": mode.no_loop,
                "prefixes": prefixes,
            })
        });
        let state = json!({
            "user": bytes_to_json(&self.user),
            "authenticated": self.is_authenticated,
            "resp3": self.is_resp3,
            "db": self.db,
            "name": bytes_to_json(&self.name),
            "lib_name": bytes_to_json(&self.lib_name),
            "lib_version": bytes_to_json(&self.lib_version),
            "no_evict": self.no_evict,
            "no_touch": self.no_touch,
            "redirects": self.redirects,
            "skips_commit": self.skips_commit,
            "tracking": tracking,
        });
        Session {
            is_authenticated: self.is_authenticated,
            is_resp3: self.is_resp3,
            is_tracking: self.tracking.is_some(),
            is_broadcast: self.tracking.as_ref().is_some_and(|mode| mode.broadcast),
            state: state.to_string().into_bytes(),
        }
    }

    /// Anything but an object is the state of a client that has not authenticated.
    fn decode(state: &[u8]) -> Self {
        let state: Value = serde_json::from_slice(state).unwrap_or_default();
        let bytes = |name: &str| bytes_from_json(&state[name]).unwrap_or_default();
        let tracking = &state["tracking"];
        let prefixes = tracking["prefixes"].as_array().into_iter().flatten();
        State {
            user: bytes_from_json(&state["user"]).unwrap_or_else(|| b"default".into()),
            is_authenticated: state["authenticated"] == true,
            is_resp3: state["resp3"] == true,
            db: state["db"].as_u64().map_or(0, |db| db as usize),
            name: bytes("name"),
            lib_name: bytes("lib_name"),
            lib_version: bytes("lib_version"),
            no_evict: state["no_evict"] == true,
            no_touch: state["no_touch"] == true,
            redirects: state["redirects"] == true,
            skips_commit: state["skips_commit"] == true,
            tracking: tracking.is_object().then(|| TrackingMode {
                broadcast: tracking["broadcast"] == true,
                opt_in: tracking["opt_in"] == true,
                opt_out: tracking["opt_out"] == true,
                no_loop: tracking["no_loop"] == true,
                prefixes: prefixes.filter_map(bytes_from_json).collect(),
            }),
        }
    }
}

/// Records that the gateway knows a stream's present session.
pub(super) fn take_as_known(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get_mut(id) else { return };
    let state = State::of(client);
    if let Some(stream) = &mut client.stream {
        stream.session = Reported { state, is_stale: false };
    }
    permissions::report(core, id);
}

/// Sends a stream's session.
pub(super) fn report(core: &mut Core, id: ClientId) {
    take_as_known(core, id);
    let Some(stream) = core.clients.get(id).and_then(|client| client.stream.as_ref()) else {
        return;
    };
    let session = stream.session.state.encode();
    if session.state.len() >= PAYLOAD_BYTES_MAX {
        let why = "The client's name and tracking prefixes are too long for a gateway";
        ending::end_now(core, id, End::Closed, why.into());
        core.cut(id);
    } else if let Some(link) = core.gateways.link(stream.link) {
        link.put(&Frame::Session(stream.id, session));
    }
}

/// Sends a stream's session if its requests have changed that.
#[inline]
pub(super) fn report_change(core: &mut Core, id: ClientId) {
    if let Some(client) = core.clients.get_mut(id)
        && client.stream.as_mut().is_some_and(|it| std::mem::take(&mut it.session.is_stale))
        && client.stream.as_ref().is_some_and(|it| it.session.state != State::of(client))
    {
        report(core, id);
    }
}

/// Takes over a session from another node. As for a connection that is already open, it does not
/// matter whether the user is still enabled, or still has the same password.
pub(super) fn apply(core: &mut Core, id: ClientId, session: &Session) {
    let (mut state, is_listener) = (State::decode(&session.state), core.is_listener(id));
    let Some(user) = core.acl.find(&state.user).map(Arc::clone) else {
        let why = format!("ERR The user '{:.128}' does not exist", state.user.escape_ascii());
        return ending::end_now(core, id, End::Denied, why);
    };
    if state.db != 0 && !(core.allows_databases(id) && core.open_database(id, state.db)) {
        if !is_listener {
            let why = format!("ERR The database {} does not exist", state.db);
            return ending::end_now(core, id, End::Denied, why);
        }
        state.db = 0;
    }
    let Some(client) = core.clients.get_mut(id) else { return };
    let is_retracked = !is_listener && State::of(client).tracking != state.tracking;
    client.log_in(user, false);
    client.authenticated = state.is_authenticated;
    client.protocol = if state.is_resp3 || is_listener { Protocol::Resp3 } else { Protocol::Resp2 };
    (client.db, client.name) = (state.db, state.name);
    (client.lib_name, client.lib_version) = (state.lib_name, state.lib_version);
    (client.no_evict, client.no_touch) = (state.no_evict, state.no_touch);
    (client.redirects, client.skips_commit) = (state.redirects, state.skips_commit);
    if is_retracked {
        core.stop_tracking(id);
        if let Some(TrackingMode { broadcast, opt_in, opt_out, no_loop, prefixes }) = state.tracking
        {
            let (prefixes, new) = (prefixes.into_iter().collect(), Tracking::default());
            core.start_tracking(
                id,
                Tracking { broadcast, opt_in, opt_out, no_loop, prefixes, ..new },
            );
        }
    }
    take_as_known(core, id);
}
