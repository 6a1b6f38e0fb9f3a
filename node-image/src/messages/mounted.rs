//! Changes of mounted files (passwords, users, configuration), and the result of applying them.

use crate::config::Config;

/// What a file says now.
#[derive(Debug)]
pub enum FileChange {
    /// `requirepass-file`, with its trailing line break.
    Accepted(String),
    /// `masterauth-file`.
    Shown(String),
    /// `control-password-file`, from which the peers' password is made.
    Control(String),
    /// `users-file`.
    Users(String),
    /// The configuration file: what it names as its revision, and what it says.
    Config(String, Box<Config>),
}

/// What others may know of a file that is followed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FileReport {
    /// What it names as its revision; empty when it does not.
    pub revision: String,
    /// What of it could not be taken over; empty when all was.
    pub fault: String,
}
