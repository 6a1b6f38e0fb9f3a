//! A replica's handshake: PING, AUTH, REPLCONF, PSYNC. Each request waits for the previous reply.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_wire::resp::request::encode;

use super::features::{REDIS_8_CAPABILITY, TYPES_CAPABILITY};
use super::history::StreamId;
use super::link::{PrimaryLink, Stage, begin_stream, drop_link, send, take};
use super::receive::Receive;
use super::{failover, feed};
use crate::base::error_reply::ReplyKind;
use crate::config::Name;
use crate::config::secrets::peer_password;
use crate::engine::core::Core;
use crate::engine::durability;
use crate::engine::standalone::reports;
use crate::messages::reply::CommandError;

/// Maximum length of a handshake reply.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Why a replica drops the link to its primary.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("the primary's reply is too long")]
    LongReply,
    #[error("unexpected reply to PING from the primary: '{0}'")]
    Ping(String),
    #[error("Unable to AUTH to PRIMARY: {0}")]
    Auth(String),
    #[error("unexpected reply to PSYNC from the primary: '{0}'")]
    Psync(String),
    #[error("unexpected reply from the primary: '{0}'")]
    FullResync(String),
    /// The snapshot was refused. The text includes the delay until the next attempt.
    #[error("{0}")]
    Snapshot(String),
    #[error("{}", .0.as_str().trim_start_matches("ERR "))]
    Stream(CommandError),
}

#[derive(Debug)]
pub(super) struct HandshakeStep {
    pub(super) request: Vec<u8>,
    pub(super) kind: StepKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepKind {
    Ping,
    Auth,
    /// The login with the peer password. Where it is refused, `masterauth` follows.
    PeerLogin,
    /// The peer password after `masterauth` was refused.
    PeerAuth,
    /// The reply says whether the primary takes reports of relayed connections.
    Relay,
    /// An error reply is ignored, since the primary may not support the request.
    Optional,
}

/// Returns the requests that precede PSYNC, in order. Each gets a one-line reply.
pub(super) fn greetings(core: &Core) -> VecDeque<HandshakeStep> {
    let config = &core.config;
    let mut all = VecDeque::new();
    let mut say = |kind, tokens: &[&str]| {
        all.push_back(HandshakeStep { request: encode(tokens), kind });
    };
    // A primary at `maxclients` admits only a connection that begins with this login.
    let is_peer = core.is_cluster() && config.text(Name::Masteruser).is_empty();
    if let Some(password) = peer_password(config, core.now_ms).filter(|_| is_peer) {
        say(StepKind::PeerLogin, &["AUTH", &password]);
    }
    say(StepKind::Ping, &["PING"]);
    let (user, password) = (config.text(Name::Masteruser), config.text(Name::Masterauth));
    match (user, password) {
        (_, "") => {}
        ("", password) => say(StepKind::Auth, &["AUTH", password]),
        (user, password) => say(StepKind::Auth, &["AUTH", user, password]),
    }
    let port = match config.int(Name::ReplicaAnnouncePort) {
        0 => config.int(Name::Port),
        port => port,
    };
    let ip = config.text(Name::ReplicaAnnounceIp);
    say(StepKind::Optional, &["REPLCONF", "listening-port", &port.to_string()]);
    if !ip.is_empty() {
        say(StepKind::Optional, &["REPLCONF", "ip-address", ip]);
    }
    let capabilities =
        ["eof", "psync2", REDIS_8_CAPABILITY, TYPES_CAPABILITY].map(|it| ["capa", it]);
    say(StepKind::Optional, &[&["REPLCONF"], capabilities.as_flattened()].concat());
    // A Valkey primary reads this as a Valkey version and sends what that version supports.
    say(StepKind::Optional, &["REPLCONF", "version", crate::VALKEY_VERSION]);
    if core.is_cluster() {
        let id = core.routing.my_id.to_string();
        say(StepKind::Optional, &["REPLCONF", "holdfast-node-id", &id]);
        say(StepKind::Relay, &["REPLCONF", reports::OPTION, ""]);
    }
    all
}

/// Processes the reply lines of the handshake and PSYNC.
pub(super) fn answers(core: &mut Core) -> Result<(), LinkError> {
    loop {
        let Some(following) = &mut core.replication.following else { return Ok(()) };
        let Some(end) = following.input.iter().position(|byte| *byte == b'\n') else {
            let hopeless = following.input.len() > LINE_BYTES_MAX;
            return if hopeless { Err(LinkError::LongReply) } else { Ok(()) };
        };
        let line: Vec<u8> = following.input.drain(..=end).collect();
        let line = line.trim_ascii_end();
        if line.is_empty() {
            continue;
        }
        match &mut following.stage {
            Stage::Greeting { .. } => greeted(core, line)?,
            Stage::Asking => {
                answered(core, line)?;
                // The remaining input belongs to the snapshot or the stream.
                let Some(following) = &mut core.replication.following else { return Ok(()) };
                let rest = std::mem::take(&mut following.input);
                return take(core, &rest);
            }
            _ => return Ok(()),
        }
    }
}

fn greeted(core: &mut Core, line: &[u8]) -> Result<(), LinkError> {
    let Some(following) = &mut core.replication.following else { return Ok(()) };
    let Stage::Greeting { left } = &mut following.stage else { return Ok(()) };
    let kind = left.pop_front().map(|greeting| greeting.kind);
    let text = line.escape_ascii();
    match kind {
        Some(StepKind::PeerLogin) if line.starts_with(b"+") => {
            left.retain(|step| step.kind != StepKind::Auth);
        }
        Some(StepKind::Relay) => core.standalone.reports.on_handshake(line.starts_with(b"+")),
        Some(StepKind::Ping) => {
            // Accept MISCONF: a primary that cannot save needs a replica all the more.
            let fine = [ReplyKind::Unauthenticated, ReplyKind::Forbidden, ReplyKind::CannotSave];
            if !ReplyKind::of_encoded(line).map_or(line.starts_with(b"+"), |it| fine.contains(&it))
            {
                return Err(LinkError::Ping(text.to_string()));
            }
            // The primary may have restarted without its catalog.
            core.runtime.request_round();
        }
        Some(kind @ (StepKind::Auth | StepKind::PeerAuth)) if line.starts_with(b"-") => {
            let second = peer_password(&core.config, core.now_ms);
            let second = second.filter(|_| kind == StepKind::Auth);
            let password = second.ok_or_else(|| LinkError::Auth(text.to_string()))?;
            let request = encode(&["AUTH", &password]);
            left.push_front(HandshakeStep { request, kind: StepKind::PeerAuth });
        }
        _ => {}
    }
    let next = left.front().map(|greeting| greeting.request.clone());
    match next {
        Some(request) => send(core, request),
        None => ask(core),
    }
    Ok(())
}

/// Sends a request that has no reply, unless the link is down or in its handshake.
pub(crate) fn send_after_psync(core: &mut Core, args: &[&str]) {
    let stage = core.replication.following.as_ref().map(|link| &link.stage);
    if matches!(stage, Some(Stage::Asking | Stage::Receiving { .. } | Stage::Streaming)) {
        send(core, encode(args));
    }
}

/// Ends the delay before the next attempt.
pub(crate) fn retry_now(link: &mut PrimaryLink) {
    if let Stage::Resting { until_ms } = &mut link.stage {
        *until_ms = 0;
    }
}

fn ask(core: &mut Core) {
    let id = core.replication.history.id();
    let next = core.log.end() + 1;
    tracing::info!("Trying a partial resynchronization (request {id}:{next}).");
    if let Some(following) = &mut core.replication.following {
        following.stage = Stage::Asking;
        following.stage_since_ms = core.now_ms;
    }
    let (id, next) = (id.to_string(), next.to_string());
    let mut tokens = vec!["PSYNC", &id, &next];
    if failover::asks(core) {
        tokens.push("FAILOVER");
    }
    send(core, encode(&tokens));
}

fn answered(core: &mut Core, line: &[u8]) -> Result<(), LinkError> {
    let goes_on = [&b"+FULLRESYNC"[..], b"+CONTINUE"].iter().any(|token| line.starts_with(token));
    if goes_on || failover::says_that_it_is_primary(line) {
        failover::done(core);
    } else {
        failover::rejected(core);
    }
    let mut tokens = line.split(|byte| *byte == b' ');
    let now_ms = core.now_ms;
    match tokens.next() {
        Some(b"+FULLRESYNC") => {
            let id = tokens.next().and_then(StreamId::parse);
            let offset =
                tokens.next().and_then(|token| std::str::from_utf8(token).ok()?.parse().ok());
            // Leave room for the offset to grow without overflowing.
            let offset = offset.filter(|offset| i64::try_from(*offset).is_ok());
            let (Some(id), Some(offset)) = (id, offset) else {
                return Err(LinkError::FullResync(line.escape_ascii().to_string()));
            };
            let may_begin = core.durability.commit.begin_full_sync();
            durability::advance(core);
            if !may_begin {
                tracing::info!("Leaving the in-sync set before a full resync replaces this copy.");
                drop_link(core);
                return Ok(());
            }
            tracing::info!("Full resync from master: {id}:{offset}");
            tracing::info!("MASTER <-> REPLICA sync: Loading DB in memory");
            let receive = Box::new(Receive::new(&core.store, Arc::clone(&core.config)));
            if let Some(following) = &mut core.replication.following {
                following.stage = Stage::Receiving { id, offset, receive };
                following.stage_since_ms = now_ms;
            }
            Ok(())
        }
        Some(b"+CONTINUE") => {
            if let Some(id) = tokens.next().and_then(StreamId::parse)
                && id != core.replication.history.id()
            {
                core.replication.history.renamed(id, core.log.end());
                // This node's replicas learn the new ID when they reconnect.
                feed::close_all(core);
            }
            tracing::info!("Successful partial resynchronization with master.");
            core.durability.commit.resume_stream();
            begin_stream(core);
            Ok(())
        }
        _ => Err(LinkError::Psync(line.escape_ascii().to_string())),
    }
}
