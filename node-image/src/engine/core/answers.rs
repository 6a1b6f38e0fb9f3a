//! Deferred replies, which a handler promises and another thread or a later turn delivers.

use std::collections::HashMap;

use holdfast_wire::resp::ReplyBuf;

use super::Core;
use crate::base::effect_log::EntryKind;
use crate::engine::clients::ClientId;
use crate::messages::reply::AnswerToken;

/// The clients that wait for a deferred reply.
#[derive(Default)]
pub(super) struct Answers {
    clients: HashMap<AnswerToken, ClientId>,
    last_token: u64,
}

impl Core {
    pub(crate) fn new_answer_token(&mut self, client: ClientId) -> AnswerToken {
        self.answers.last_token += 1;
        let token = AnswerToken(self.answers.last_token);
        self.answers.clients.insert(token, client);
        token
    }

    /// Delivers a deferred reply. An unknown token belongs to a client that has disconnected.
    pub(crate) fn answer(&mut self, token: AnswerToken, write: impl FnOnce(&mut ReplyBuf)) {
        let Some(id) = self.answers.clients.remove(&token) else { return };
        // Such a reply exposes no data, unless it follows a write, as that of MIGRATE does.
        let has_written = || {
            !self.unit.is_empty() || self.log.turn().iter().any(|it| it.kind == EntryKind::Effect)
        };
        let is_durable = self.durability.applies() || self.config.durability().is_durable();
        let after = if is_durable && !has_written() { 0 } else { self.reply_after() };
        let Some(client) = self.clients.get_mut(id) else { return };
        let mut reply = ReplyBuf::new(client.protocol);
        if !client.waits_unanswered {
            write(&mut reply);
        }
        if client.output.keep_promise(token, reply.into_bytes(), after) {
            client.promised = client.promised.saturating_sub(1);
        }
        if !client.is_waiting() {
            self.to_resume.push(id);
        }
        self.want_flush(id);
    }

    /// False once the client has disconnected.
    pub(crate) fn awaits_answer(&self, token: AnswerToken) -> bool {
        self.answers.clients.contains_key(&token)
    }

    /// Drops the deferred replies of a client that has disconnected.
    pub(crate) fn forget_answers(&mut self, id: ClientId) {
        self.answers.clients.retain(|_, client| *client != id);
    }
}
