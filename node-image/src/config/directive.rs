//! One row of the table of directives.

use super::{Kind, Name, When};

/// One directive.
#[derive(Debug)]
pub struct Directive {
    /// Its place in the table, as code names it.
    pub id: Name,
    /// As the file names it.
    pub name: &'static str,
    /// Another name for it, or nothing.
    pub alias: &'static str,
    /// How it is read.
    pub kind: Kind,
    /// As the file would give it.
    pub default: &'static str,
    /// When a change takes effect.
    pub when: When,
    /// What it does.
    pub doc: &'static str,
}

impl Directive {
    /// True when CONFIG GET shows it only to those who ask for its very name: it serves tests.
    pub fn is_hidden(&self) -> bool {
        matches!(
            self.id,
            Name::RdbKeySaveDelay
                | Name::KeyLoadDelay
                | Name::LoadingProcessEventsIntervalBytes
                | Name::UseExitOnPanic
                | Name::WatchdogPeriod
                | Name::LuaEnableDeprecatedApi
                | Name::ReplicaIgnoreDiskWriteErrors
        )
    }

    /// True when it must not be logged.
    pub fn is_secret(&self) -> bool {
        matches!(self.id, Name::Requirepass | Name::Masterauth | Name::Masteruser)
    }
}
