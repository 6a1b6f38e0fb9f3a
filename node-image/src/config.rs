//! The node's configuration, and the process settings that follow from it.
//!
//! [`table`] defines each directive once. [`mod@file`] reads and rewrites the redis.conf format. A
//! [`Config`] is immutable once published: CONFIG SET makes a new one, and every thread reads the
//! latest from [`crate::messages::shared::Shared`]. Secrets are read from the files that the
//! directives name.
//!
//! The process settings are logging, the open file limit, CPU affinity and the allocator.

pub(crate) mod allocator;
pub(crate) mod cpu_affinity;
#[deny(clippy::indexing_slicing)]
pub mod file;
pub mod logging;
pub(crate) mod notices;
pub(crate) mod open_files;
pub(crate) mod renamed;
pub mod secrets;

use std::path::PathBuf;

use holdfast_wire::durability::Mode;
use holdfast_wire::state::{ClientMode, STANDALONE_DATABASES_MAX};
use renamed::Renamed;

pub use holdfast_directives::{Directive, Kind, TABLE, When, table};
pub(crate) use holdfast_directives::{Name, Value, kinds};

/// The minimum output buffer limit for normal and Pub/Sub clients.
const FREE_REPLY_BYTES: usize = 16 * 1024;

/// Hard limit and soft limit in bytes, and the seconds allowed above the soft limit.
type OutputLimit = (usize, usize, u64);

#[derive(Debug, Clone, Default)]
struct OutputLimits {
    normal: OutputLimit,
    replica: OutputLimit,
    pubsub: OutputLimit,
}

/// A setting that durable mode requires and the configuration lacks.
#[derive(Debug, thiserror::Error)]
#[error("holdfast-durability {} needs {}", .0.name(), .1)]
pub(crate) struct DurabilityNeeds(Mode, &'static str);

/// Converts a directive's value to text. Invalid UTF-8 is refused, because a password with replaced
/// bytes would lock everyone out.
pub(crate) fn as_text(value: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(value).map_err(|_| "the value must be UTF-8 text".to_owned())
}

/// A whole configuration.
#[derive(Debug, Clone)]
pub struct Config {
    values: Vec<Value>,
    /// `client-output-buffer-limit`, parsed once because every batch of requests needs it.
    output_limits: OutputLimits,
    /// `user` lines: a name and its rules, which may hold any bytes.
    pub users: Vec<Vec<Vec<u8>>>,
    /// `rename-command` lines.
    pub renamed: Renamed,
    /// The file it was read from, absolute.
    pub path: Option<PathBuf>,
    /// The secret from which the peer password is derived (`engine/acl/mounted.rs`).
    pub peer_secret: Option<String>,
    /// The directives that the file or the command line has set.
    pub(crate) named: Vec<Name>,
    /// What to log at startup about the lines that were read.
    pub(crate) notices: notices::Notices,
}

impl Default for Config {
    fn default() -> Self {
        let values = TABLE.iter().map(|directive| directive.kind.default_value(directive.default));
        let mut config = Config {
            values: values.collect(),
            output_limits: OutputLimits::default(),
            users: Vec::new(),
            renamed: Renamed::default(),
            path: None,
            peer_secret: None,
            named: Vec::new(),
            notices: notices::Notices::default(),
        };
        config.read_output_limits();
        config
    }
}

/// Why standalone mode refuses a slot migration.
pub(crate) const SLOTS_ARE_FIXED: &str = "slots cannot move unless holdfast-mode is cluster";

impl Config {
    fn value(&self, name: Name) -> Option<&Value> {
        self.values.get(name as usize)
    }

    /// True when a directive has another value in `other`.
    pub fn differs(&self, other: &Config, name: Name) -> bool {
        self.value(name) != other.value(name)
    }

    /// A number, also of bytes or milliseconds.
    pub(crate) fn int(&self, name: Name) -> i64 {
        match self.value(name) {
            Some(Value::Number(number)) => *number,
            _ => 0,
        }
    }

    /// A number that is never negative.
    pub(crate) fn size(&self, name: Name) -> usize {
        usize::try_from(self.int(name)).unwrap_or(0)
    }

    /// A yes or a no.
    pub(crate) fn yes(&self, name: Name) -> bool {
        self.int(name) != 0
    }

    /// A text, or the chosen word of an enumeration.
    pub fn text(&self, name: Name) -> &str {
        match self.value(name) {
            Some(Value::Text(text)) => text,
            _ => "",
        }
    }

    /// Sets a directive from its arguments. The error does not include the directive's name.
    pub fn set(&mut self, directive: &Directive, args: &[&str]) -> Result<(), String> {
        let before = self.value(directive.id).cloned().unwrap_or(Value::Number(0));
        let value = match (directive.id, directive.kind.parse(args, &before)?) {
            // Clamp instead of rejecting, as Redis does.
            (Name::Hz, Value::Number(hz)) => Value::Number(hz.clamp(1, 500)),
            (Name::ReplBacklogSize, Value::Number(bytes)) => Value::Number(bytes.max(16 * 1024)),
            (_, value) => value,
        };
        if let Some(cell) = self.values.get_mut(directive.id as usize) {
            *cell = value;
        }
        if directive.id == Name::ClientOutputBufferLimit {
            self.read_output_limits();
        }
        Ok(())
    }

    /// Sets a directive, discarding its previous value. Some directives accumulate over the lines
    /// of a file, but CONFIG SET replaces them.
    pub(crate) fn replace(&mut self, directive: &Directive, value: &str) -> Result<(), String> {
        if directive.id == Name::Save {
            self.set(directive, &[""])?;
        }
        self.set(directive, &[value])
    }

    /// A directive's value as CONFIG GET shows it.
    pub fn shown(&self, directive: &Directive) -> String {
        match self.value(directive.id) {
            Some(value) => directive.kind.show(value),
            None => String::new(),
        }
    }

    /// True when the directive has its default value.
    pub fn is_default(&self, directive: &Directive) -> bool {
        self.value(directive.id) == Some(&directive.kind.default_value(directive.default))
    }

    /// The port that the bus listens on: `cluster-port`, or the client port (the TLS port
    /// when there is no other) plus 10000.
    pub(crate) fn bus_port(&self) -> u16 {
        let client_port = match self.int(Name::Port) {
            0 => self.int(Name::TlsPort),
            port => port,
        };
        let port = match self.int(Name::ClusterPort) {
            0 => client_port + 10000,
            port => port,
        };
        u16::try_from(port).unwrap_or(0)
    }

    /// True in cluster mode.
    pub(crate) fn cluster_enabled(&self) -> bool {
        self.yes(Name::ClusterEnabled)
    }

    /// `holdfast-durability`, which does not apply to an arbiter.
    pub(crate) fn durability(&self) -> Mode {
        let mode = Mode::named(self.text(Name::HoldfastDurability));
        mode.filter(|_| !self.yes(Name::HoldfastArbiter)).unwrap_or_default()
    }

    /// Whether the operator runs this node.
    pub(crate) fn is_managed(&self) -> bool {
        !self.text(Name::HoldfastClusterId).is_empty()
    }

    /// Whether the configuration file comes from a spec.
    pub(crate) fn follows_operator(&self) -> bool {
        self.yes(Name::FollowConfigFile) && self.is_managed()
    }

    /// Whether a primary keeps the keys that a manual reshard leaves behind. `redis-cli` moves only
    /// database 0.
    pub(crate) fn retains_unmoved_keys(&self) -> bool {
        self.is_managed() || self.size(Name::ClusterDatabases) > 1
    }

    /// Fails if durable mode is on without a setting that it depends on.
    pub(crate) fn check_durability(&self) -> Result<(), DurabilityNeeds> {
        let mode = self.durability();
        let needs = [
            (self.cluster_enabled(), "cluster-enabled yes"),
            (mode != Mode::Sync || self.yes(Name::Appendonly), "appendonly yes"),
            (mode != Mode::Sync || self.text(Name::Appendfsync) == "always", "appendfsync always"),
            (self.int(Name::HoldfastLeaseMs) > 0, "holdfast-lease-ms above 0"),
            (self.yes(Name::ReplicaReadOnly), "replica-read-only yes"),
            (self.yes(Name::ReplicaIgnoreMaxmemory), "replica-ignore-maxmemory yes"),
        ];
        match needs.iter().find(|(holds, _)| !holds && mode.is_durable()) {
            Some((_, setting)) => Err(DurabilityNeeds(mode, setting)),
            None => Ok(()),
        }
    }

    /// How the cluster appears to clients. Outside cluster mode the directive has no effect.
    pub(crate) fn client_mode(&self) -> ClientMode {
        let arg = if self.cluster_enabled() { self.text(Name::HoldfastMode) } else { "" };
        ClientMode::named(arg)
    }

    /// `sentinel-port`, or 0 unless this is a data node in standalone mode.
    pub(crate) fn sentinel_port(&self) -> u16 {
        match self.int(Name::SentinelPort) as u16 {
            0 => 0,
            _ if self.client_mode() == ClientMode::Cluster || self.yes(Name::HoldfastArbiter) => 0,
            port => port,
        }
    }

    /// The number of databases that the store needs.
    pub(crate) fn databases(&self) -> usize {
        let in_cluster = self.size(Name::ClusterDatabases);
        match self.client_mode() {
            _ if !self.cluster_enabled() => self.size(Name::Databases),
            ClientMode::Cluster => in_cluster,
            _ => self.size(Name::Databases).min(STANDALONE_DATABASES_MAX).max(in_cluster),
        }
    }

    /// The number of databases that clients can use, if cluster mode's limit applies.
    pub(crate) fn cluster_databases(&self) -> Option<usize> {
        let applies = self.cluster_enabled() && self.client_mode() != ClientMode::Standalone;
        applies.then(|| self.size(Name::ClusterDatabases))
    }

    /// `save` as (seconds, changes) pairs.
    pub(crate) fn save_points(&self) -> Vec<(u64, u64)> {
        let numbers: Vec<u64> =
            self.text(Name::Save).split_whitespace().filter_map(|arg| arg.parse().ok()).collect();
        numbers.as_chunks().0.iter().map(|&[seconds, changes]| (seconds, changes)).collect()
    }

    /// The output buffer limits of a client class (`normal`, `slave`, `pubsub`): hard bytes, soft
    /// bytes, and seconds above the soft limit. 0 means no limit. A small reply is always allowed,
    /// or a tiny limit would disconnect every client. A replica's limit is at least
    /// `repl-backlog-size`, or the backlog sent in a partial resync would disconnect it again each
    /// time.
    pub(crate) fn output_limit(&self, class: &str) -> OutputLimit {
        let with = |(hard, soft, seconds): OutputLimit, raised: &dyn Fn(usize) -> usize| {
            let raised = |bytes| if bytes == 0 { 0 } else { raised(bytes) };
            (raised(hard), raised(soft), seconds)
        };
        match class {
            "normal" => with(self.output_limits.normal, &|bytes| bytes.max(FREE_REPLY_BYTES)),
            "slave" => {
                let least = self.size(Name::ReplBacklogSize);
                with(self.output_limits.replica, &|bytes| bytes.max(least))
            }
            "pubsub" => with(self.output_limits.pubsub, &|bytes| bytes.max(FREE_REPLY_BYTES)),
            _ => (0, 0, 0),
        }
    }

    fn read_output_limits(&mut self) {
        let mut limits = OutputLimits::default();
        let text = self.text(Name::ClientOutputBufferLimit);
        let args: Vec<&str> = text.split_whitespace().collect();
        for [class, hard, soft, seconds] in args.as_chunks().0 {
            let number = |arg: &str| arg.parse().unwrap_or(0_usize);
            let limit = (number(hard), number(soft), number(seconds) as u64);
            match *class {
                "normal" => limits.normal = limit,
                "slave" => limits.replica = limit,
                "pubsub" => limits.pubsub = limit,
                _ => {}
            }
        }
        self.output_limits = limits;
    }
}

#[cfg(test)]
mod tests;
