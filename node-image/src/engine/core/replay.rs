//! Applies commands that do not come from a client: the replication stream and the AOF.

use holdfast_store::store::ExpiryRule;
use holdfast_wire::durability::Mode;
use holdfast_wire::ledger::Note;
use holdfast_wire::slot::SlotSet;

use super::Core;
use crate::base::effect_log::EntryKind;
use crate::engine::clients::ClientId;
use crate::engine::dispatch;
use crate::engine::persistence::held_output;
use crate::engine::standby::ledger;
use crate::messages::reply::CommandError;

impl Core {
    /// Restarts the log at this offset, after a full sync has replaced the data.
    pub(crate) fn restart_log(&mut self, offset: u64) {
        self.log.restart_at(offset);
        self.replication.marks.forget();
        held_output::on_log_restarted(self);
    }

    /// Runs one request of the primary's stream. `raw` is the request as received. Unless it fails,
    /// it is appended to this node's log, so that offsets match and sub-replicas can follow. A
    /// transaction runs when its EXEC arrives, but its bytes are logged as they arrive.
    pub(crate) fn apply_replicated(
        &mut self,
        args: &[&[u8]],
        raw: &[u8],
    ) -> Result<(), CommandError> {
        let id = self.primary_client;
        if args.is_empty() {
            // A primary that was restarted has empty lines where its log had a PING or a mark.
            self.replication.marks.forget();
            self.log.append_raw(EntryKind::Filler, 0, None, raw);
            return Ok(());
        }
        let before = self.changes;
        let db = self.clients.get(id).map_or(0, |client| client.db);
        let in_multi =
            |core: &Core| core.clients.get(id).is_some_and(|client| client.multi.is_some());
        let was_in_multi = in_multi(self);
        self.store.set_expiry_rule(ExpiryRule::Ignore);
        let slot = dispatch::replay(self, args);
        self.choose_expiry_rule();
        if !was_in_multi {
            self.persistence.transaction_start = self.log.end();
        }
        // The file of an in-sync copy must reach every committed write, even one without effect.
        let is_write = || self.commands.find_request(args).is_some_and(|it| it.is_write());
        let counts = self.changes != before
            || was_in_multi
            || in_multi(self)
            || self.config.durability() == Mode::Sync && is_write();
        let kind = if counts { EntryKind::Effect } else { EntryKind::Filler };
        self.log.append_raw(kind, db, slot?, raw);
        Ok(())
    }

    /// Runs one request of a slot import stream, on the connection `id`. It is logged unchanged, so
    /// that replicas and the AOF match this node. Only the source decides which keys expire; the
    /// caller must ensure that.
    pub(crate) fn apply_imported(
        &mut self,
        id: ClientId,
        slots: &SlotSet,
        args: &[&[u8]],
    ) -> Result<(), CommandError> {
        if let Some(json) = Note::json_in(args) {
            ledger::from_source(self, slots, json);
            return Ok(());
        }
        let slot = dispatch::replay_imported(self, id, slots, args)?;
        if let Some(one) = slot {
            ledger::before_moving(self, one, |_| slots.clone());
            let db = self.clients.get(id).map_or(0, |client| client.db);
            self.unit.push_loose(db, slot, args);
            self.end_unit();
        }
        Ok(())
    }

    /// Runs one request of the append-only file. Nothing is logged.
    pub fn apply_loaded(&mut self, args: &[&[u8]]) -> Result<(), CommandError> {
        self.store.set_expiry_rule(ExpiryRule::Ignore);
        let result = dispatch::replay_checked(self, self.loader_client, args);
        self.choose_expiry_rule();
        result
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{core, set};

    /// A replica that has diverged from its primary keeps running, unless configured otherwise.
    #[test]
    fn a_command_of_the_primary_that_fails_is_counted_and_ends_a_replica_that_must_not_bear_it() {
        let mut core = core();
        let _ = core.apply_replicated(&[b"SET", b"k", b"v"], b"");
        let _ = core.apply_replicated(&[b"LPUSH", b"k", b"v"], b"");
        assert_eq!(core.shared.stats.stream_errors.get(), 1);
        assert!(!core.shutdown.is_under_way());
        set(&mut core, "propagation-error-behavior", "panic-on-replicas");
        let _ = core.apply_replicated(&[b"SET", b"l", b"v"], b"");
        assert!(!core.shutdown.is_under_way());
        let _ = core.apply_replicated(&[b"LPUSH", b"k", b"v"], b"");
        assert!(core.shutdown.is_under_way());
    }
}
