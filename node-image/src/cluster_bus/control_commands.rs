//! Executes the requests of the control port. `control.rs` handles authentication and fencing.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_cluster::Event;
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::roster;
use holdfast_wire::state::ClientMode;
use mio::Token;

use super::control::request::ControlCommand;
use super::event_loop::Bus;
use crate::config::SLOTS_ARE_FIXED;
use crate::disk::ToDisk;
use crate::messages::WriteReply;
use crate::messages::bus::{Asker, FromBus};
use crate::messages::reply::CommandError;
use crate::messages::shared::top;

/// How long `HOLDFAST RELEASE` holds. It can precede SIGTERM, or a deletion can orphan the pod.
const RELEASE_MS: i64 = 60_000;

impl Bus {
    pub(super) fn on_control(&mut self, token: Token, readable: bool, writable: bool) {
        if let Some(connection) = self.controls.on_socket(token, readable, writable) {
            self.read_on(connection);
        }
    }

    /// Answers each `HOLDFAST TOP` that has its report.
    pub(super) fn answer_samples(&mut self) {
        while let Some((connection, request)) = self.controls.take_finished_sample() {
            self.reply(Asker::Control(connection), json(serde_json::to_vec(&request.report.get())));
        }
    }

    /// Executes a connection's next command, if it has one and is not busy. After an immediate
    /// reply, this is called again for the following command.
    pub(super) fn read_on(&mut self, connection: u64) {
        let Some(request) = self.controls.next_command(connection) else { return };
        let asker = Asker::Control(connection);
        if request.moves_slots() && self.shared.config.load().client_mode() != ClientMode::Cluster {
            return self.reply(asker, Err(CommandError::text(format!("ERR {SLOTS_ARE_FIXED}"))));
        }
        match request {
            ControlCommand::Ping => {
                self.reply(asker, Ok(Box::new(|out: &mut ReplyBuf| out.simple("PONG"))));
            }
            ControlCommand::State => {
                let reply = json(serde_json::to_vec(&self.state()));
                self.reply(asker, reply);
            }
            ControlCommand::BriefState => {
                let text = serde_json::to_vec(&roster::brief(self.state()));
                self.reply(asker, json(text));
            }
            ControlCommand::Traffic => {
                let reply = json(serde_json::to_vec(&*self.shared.traffic.load_full()));
                self.reply(asker, reply);
            }
            ControlCommand::Top(seconds) => {
                let duration = Duration::from_secs(seconds);
                let request = Arc::new(top::Request { duration, report: OnceLock::new() });
                if let Err(error) = self.controls.add_sample(connection, &request) {
                    return self.reply(asker, Err(error));
                }
                self.shared.top.push(&request);
                self.to_core.wake();
            }
            ControlCommand::Fence(token) => self.to_disk.send(ToDisk::Fence { token }),
            ControlCommand::Dead { node, boot_id, config_epoch } => {
                let token = self.note(asker);
                self.events.push_back(Event::Dead { token, node, boot_id, config_epoch });
            }
            ControlCommand::Release => {
                let until_ms = self.shared.clock.now_ms() as i64 + RELEASE_MS;
                self.shared.stats.released_until_ms.set(until_ms);
                self.reply(asker, Ok(Box::new(ReplyBuf::ok)));
            }
            ControlCommand::Zone(zone) => self.notify_core(FromBus::Zone { zone, connection }),
            ControlCommand::Standby(request) => {
                self.notify_core(FromBus::Standby { request, connection });
            }
            ControlCommand::External { address, port } => {
                self.notify_core(FromBus::External { address, port, connection });
            }
            ControlCommand::Cluster(command) => self.command_without_facts(asker, command),
            ControlCommand::MoveKeys { target, slots } => {
                let started = self.jobs.move_keys(slots, target);
                self.reply(asker, started.map(|()| Box::new(ReplyBuf::ok) as _));
            }
            ControlCommand::Migration(request) => self.request_migration(asker, request),
        }
    }
}

fn json(text: serde_json::Result<Vec<u8>>) -> Result<WriteReply, CommandError> {
    let text = text.map_err(|error| {
        CommandError::text(format!("ERR failed to encode the state as JSON: {error}"))
    })?;
    Ok(Box::new(move |out: &mut ReplyBuf| out.bulk(&text)))
}
