//! Sends queries to the cluster state machine and routes its answers.
//!
//! Each query has a number, which its answer repeats. Some answers wait until nodes.conf is
//! durable.

use holdfast_cluster::command::{ClusterCommand, Reply};
use holdfast_cluster::{Answer, CommandFacts, Event, Ticket, Token};

use super::event_loop::Bus;
use crate::messages::bus::{Asker, FromBus};
use crate::messages::reply::CommandError;
use crate::messages::shared::resharding;
use crate::messages::{ToCore, WriteReply, cluster_reply, migration};

/// The reply to a command whose write failed. Its change may still become durable later.
const NOT_DURABLE: &str = "ERR the cluster configuration could not be written to disk";

impl Bus {
    /// Registers the requester and returns the query's number.
    pub(super) fn note(&mut self, asker: Asker) -> Token {
        self.next_token += 1;
        self.askers.insert(self.next_token, asker);
        Token(self.next_token)
    }

    pub(super) fn command(&mut self, asker: Asker, command: ClusterCommand, facts: CommandFacts) {
        use ClusterCommand::{AddSlots, DelSlots, SetSlots};
        if matches!(
            (&asker, &command),
            (Asker::Client(_), SetSlots { .. } | AddSlots(_) | DelSlots(_))
        ) {
            resharding::note_manual_command(&self.shared);
        }
        // The operator makes replicas only of nodes without slots, also while they are busy.
        let is_exempt = facts.is_replicated
            || matches!((&asker, &command), (Asker::Control(_), ClusterCommand::Replicate(_)));
        let token = self.note(asker);
        match command.slots_to_count().filter(|_| !is_exempt) {
            Some(slots) => {
                self.questions.insert(token.0, command);
                self.notify_core(FromBus::CountKeys { question: token.0, slots });
            }
            None => self.events.push_back(Event::Command { token, command, facts }),
        }
    }

    /// Runs a command that has no key counts. The command thread supplies them if needed.
    pub(super) fn command_without_facts(&mut self, asker: Asker, command: ClusterCommand) {
        // A node that is loading may have keys that it has not counted yet.
        let stats = &self.shared.stats;
        let keys = u64::try_from(stats.loading.get().max(stats.keys.get())).unwrap_or(0);
        self.command(asker, command, CommandFacts { keys, ..CommandFacts::default() });
    }

    pub(super) fn keys_counted(&mut self, question: u64, facts: CommandFacts) {
        if let Some(command) = self.questions.get(&question).cloned() {
            self.events.push_back(Event::Command { token: Token(question), command, facts });
        }
    }

    pub(super) fn answer_when_durable(&mut self, answer: Answer) {
        if self.questions.remove(&answer.token.0).is_some() {
            // The routing without the slots is ahead of this message, even if it is not durable.
            self.notify_core(FromBus::CountUsed { question: answer.token.0 });
        }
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
