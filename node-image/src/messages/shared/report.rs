//! The statistics that only the command thread can compute. It publishes them once a second.

/// One command's totals.
#[derive(Debug, Clone, Default)]
pub struct CommandTotals {
    /// `name` or `container|name`, as in INFO.
    pub name: String,
    /// Times it ran.
    pub calls: u64,
    /// Total time in nanoseconds.
    pub nanos: u64,
    /// Times it was refused before it ran.
    pub rejected: u64,
    /// Times it ran and gave an error.
    pub failed: u64,
}

/// The latest statistics. Empty until the first ones are published.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The commands that clients have sent.
    pub commands: Vec<CommandTotals>,
    /// The `persistence` and `replication` sections of INFO.
    pub info: String,
    /// Keys of database 0 with an expiry time.
    pub expiring_keys: u64,
    /// The other databases that have keys, each with its numbers of keys and of expiring keys.
    pub other_databases: Vec<(usize, [u64; 2])>,
    /// The memory limit of the process, if it has one.
    pub memory_limit_bytes: Option<u64>,
}

impl Report {
    /// The value of an INFO field.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }
}
