//! Sends queries to the cluster state machine and routes its answers.
//!
//! Each query has a number, which its answer repeats. Some answers wait until nodes.conf is
//! durable.

use holdfast_cluster::command::{ClusterCommand, Reply};
use holdfast_cluster::{Answer, CommandFacts, Event, Ticket, Token};
use holdfast_wire::slot::SlotSet;

use super::event_loop::Bus;
use crate::messages::bus::{Asker, FromBus};
use crate::messages::reply::CommandError;
use crate::messages::shared::resharding;
use crate::messages::{ToCore, WriteReply, cluster_reply, migration};

/// A control port command that waits for the command thread to count keys.
pub(super) struct PendingQuery {
    asker: Asker,
    command: ClusterCommand,
}

/// The reply to a command whose write failed. Its change may still become durable later.
const NOT_DURABLE: &str = "ERR the cluster configuration could not be written to disk";

impl Bus {
    fn next_token(&mut self) -> u64 {
        self.next_token += 1;
        self.next_token
    }

    /// Registers the requester and returns the query's number.
    pub(super) fn note(&mut self, asker: Asker) -> Token {
        let token = self.next_token();
        self.askers.insert(token, asker);
        Token(token)
    }

    pub(super) fn command(&mut self, asker: Asker, command: ClusterCommand, facts: CommandFacts) {
        use ClusterCommand::{AddSlots, DelSlots, SetSlots};
        if matches!(
            (&asker, &command),
            (Asker::Client(_), SetSlots { .. } | AddSlots(_) | DelSlots(_))
        ) {
            resharding::note_manual_command(&self.shared);
        }
        let token = self.note(asker);
        self.events.push_back(Event::Command { token, command, facts });
    }

    /// Runs a command that has no key counts. The command thread supplies them if needed.
    pub(super) fn command_without_facts(&mut self, asker: Asker, command: ClusterCommand) {
        // A node that is loading may have keys that it has not counted yet.
        let stats = &self.shared.stats;
        let keys = u64::try_from(stats.loading.get().max(stats.keys.get())).unwrap_or(0);
        let slots: SlotSet = command.slots_to_count().collect();
        if slots.is_empty() {
            return self.command(asker, command, CommandFacts { keys, ..CommandFacts::default() });
        }
        let question = self.next_token();
        self.questions.insert(question, PendingQuery { asker, command });
        self.notify_core(FromBus::CountKeys { question, slots });
    }

    pub(super) fn keys_counted(&mut self, question: u64, facts: CommandFacts) {
        if let Some(PendingQuery { asker, command }) = self.questions.remove(&question) {
            self.command(asker, command, facts);
        }
    }

    pub(super) fn answer_when_durable(&mut self, answer: Answer) {
        if answer.after.is_some_and(|ticket| ticket > self.record.durable()) {
            self.held_answers.push(answer);
        } else {
            self.answer(answer.token, answer.result);
        }
    }

    /// Sends the answers that have become durable, to the chosen requesters.
    pub(super) fn release_answers(&mut self, is_chosen: fn(&Asker) -> bool) {
        for answer in std::mem::take(&mut self.held_answers) {
            if self.askers.get(&answer.token.0).is_none_or(is_chosen) {
                self.answer_when_durable(answer);
            } else {
                self.held_answers.push(answer);
            }
        }
    }

    pub(super) fn refuse_answers(&mut self, ticket: Ticket) {
        let (refused, kept) = std::mem::take(&mut self.held_answers)
            .into_iter()
            .partition::<Vec<_>, _>(|answer| answer.after.is_some_and(|t| t <= ticket));
        self.held_answers = kept;
        for answer in refused {
            let error = match self.askers.get(&answer.token.0) {
                Some(Asker::Import(_)) => format!("{} {NOT_DURABLE}", migration::UNSURE),
                _ => NOT_DURABLE.to_owned(),
            };
            self.answer(answer.token, Err(error));
        }
    }

    fn answer(&mut self, token: Token, mut result: Result<Reply, String>) {
        let Some(asker) = self.askers.remove(&token.0) else { return };
        if let Ok(Reply::Links(lines)) = &mut result {
            for line in lines.iter_mut() {
                self.links.fill_in(line);
            }
        }
        match asker {
            // A thread that no longer waits has no use for the answer.
            Asker::Thread(waiting) => drop(waiting.send(result)),
            asker => {
                self.reply(asker, result.map(cluster_reply::writer).map_err(CommandError::text));
            }
        }
    }

    /// Sends a reply to the requester.
    pub(super) fn reply(&mut self, asker: Asker, reply: Result<WriteReply, CommandError>) {
        match asker {
            Asker::Client(token) => {
                self.to_core.send(ToCore::Answer { token, reply });
            }
            Asker::Control(connection) => {
                self.controls.answer(connection, reply);
                self.to_read.push(connection);
            }
            Asker::Thread(waiting) => {
                let _ =
                    waiting.send(reply.map(|_| Reply::Ok).map_err(|error| error.0.into_owned()));
            }
            Asker::Import(client) => {
                let result = reply.map(drop).map_err(|error| error.0.into_owned());
                self.notify_core(FromBus::Keys(migration::KeyRequest::Claimed { client, result }));
            }
        }
    }

    pub(super) fn request_migration(&mut self, asker: Asker, command: migration::MigrationCommand) {
        let reply = self.jobs.take_command(command, self.node.routing(), self.now_ms);
        self.view_is_old = true;
        self.reply(asker, reply);
    }
}
