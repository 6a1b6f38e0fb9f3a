//! The two snapshot formats: RDB, and plain commands for tools that read only those
//! (`aof-use-rdb-preamble no`).
//!
//! In the second, each value becomes one RESTORE. That cannot lose any detail of the value, and
//! every server has the command.

use holdfast_search::Catalog;
use holdfast_store::Usage;
use holdfast_store::aof::write_command;
use holdfast_store::limits::Limits;
use holdfast_store::rdb::{Rest, Writer, dump_payload};
use holdfast_wire::ledger;

use super::encoder::Head;
use crate::messages::disk::SnapshotEntry;

/// How commands are written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plain {
    /// The thresholds for compact encodings.
    pub limits: Limits,
    /// Unix time in seconds for the first line, if AOF timestamps are enabled.
    pub time_s: Option<i64>,
}

/// A snapshot that is being written.
pub(super) enum Output {
    Snapshot(Box<Writer>),
    Commands { bytes: Vec<u8>, limits: Limits },
}

impl Output {
    pub(super) fn begin(head: &Head) -> Self {
        let Some(Plain { limits, time_s }) = head.plain else {
            return Output::Snapshot(Box::new(head.writer()));
        };
        let mut bytes = Vec::new();
        if let Some(time_s) = time_s {
            bytes.extend_from_slice(format!("#TS:{time_s}\r\n").as_bytes());
        }
        for source in &head.libraries {
            write_command(&mut bytes, &[&b"FUNCTION"[..], b"LOAD", source]);
        }
        let of_aux =
            |(key, value): &(&str, String)| Catalog::from_aux(key.as_bytes(), value.as_bytes());
        if let Some(Ok(catalog)) = head.aux.iter().find_map(of_aux) {
            write_command(&mut bytes, &Catalog::command(&catalog.encode(), false));
        }
        if let Some((name, ledger)) = head.aux.iter().find(|(key, _)| *key == ledger::NAME) {
            write_command(&mut bytes, &["PING", &format!("{name}{{\"adds\":{ledger}}}")]);
        }
        Output::Commands { bytes, limits }
    }

    /// Switches to another database, with its counts of keys and expiring keys.
    pub(super) fn select_db(&mut self, db: u32, (keys, expiring): (u64, u64)) {
        match self {
            Output::Snapshot(writer) => writer.select_db(db, keys, expiring),
            Output::Commands { bytes, .. } => write_command(bytes, &["SELECT", &db.to_string()]),
        }
    }

    /// Starts a key. [`Output::go_on`] writes the rest of its value.
    pub(super) fn begin_entry<'a>(&mut self, entry: &'a SnapshotEntry) -> Rest<'a> {
        match self {
            Output::Snapshot(writer) => {
                writer.used(entry.usage);
                writer.begin(&entry.key, entry.expires_at_ms, &entry.value)
            }
            Output::Commands { bytes, limits } => {
                let at_ms = entry.expires_at_ms.unwrap_or(0).to_string();
                let payload = dump_payload(&entry.value, limits);
                let args = [b"RESTORE", &entry.key[..], at_ms.as_bytes(), &payload, b"ABSTTL"];
                let usage = match entry.usage {
                    Some(Usage::IdleS(idle_s)) => vec!["IDLETIME".into(), idle_s.to_string()],
                    Some(Usage::Frequency(counter)) => vec!["FREQ".into(), counter.to_string()],
                    None => Vec::new(),
                };
                let usage = usage.iter().map(String::as_bytes);
                write_command(bytes, &args.into_iter().chain(usage).collect::<Vec<_>>());
                Rest::default()
            }
        }
    }

    /// Writes more of a value; true when bytes must be taken before there is more.
    pub(super) fn go_on(&mut self, rest: &mut Rest<'_>) -> bool {
        match self {
            Output::Snapshot(writer) => writer.go_on(rest),
            Output::Commands { .. } => false,
        }
    }

    pub(super) fn finish(&mut self) {
        if let Output::Snapshot(writer) = self {
            writer.finish();
        }
    }

    /// What was written since the last call.
    pub(super) fn take(&mut self) -> Vec<u8> {
        match self {
            Output::Snapshot(writer) => writer.take(),
            Output::Commands { bytes, .. } => std::mem::take(bytes),
        }
    }
}
