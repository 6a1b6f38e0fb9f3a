//! What the clients saw, and the two checks of it: a count of lost writes, and Porcupine.

use std::net::SocketAddrV4;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::Args;
use crate::Failure;

pub struct Operation {
    pub client: usize,
    pub server: SocketAddrV4,
    /// From the invocation to the response, on the episode's monotonic clock.
    pub time: Range<Duration>,
    pub outcome: Outcome,
}

pub enum Outcome {
    /// An acknowledged write, with the new length of the list.
    Appended(String, i64),
    /// A write that may have been executed.
    Unknown(String),
    /// The last element, or an empty string for an empty list.
    Read(String),
}

/// The history of one key.
#[derive(Default)]
pub struct List {
    pub key: String,
    pub operations: Vec<Operation>,
    /// The elements after the recovery.
    pub content: Vec<String>,
}

/// The counts of one episode or of several.
#[derive(Debug, Default, Clone, Copy)]
pub struct Tally {
    pub episodes: usize,
    /// Episodes after which the shard had another primary.
    pub failovers: usize,
    pub migrations: usize,
    /// Migrations that completed despite the fault.
    pub moved: usize,
    pub reads: usize,
    pub acknowledged: usize,
    pub unknown: usize,
    pub lost: usize,
    /// Episodes that Porcupine rejected.
    pub illegal: usize,
    pub failed: usize,
}

impl Tally {
    /// Each count with its title in the report.
    pub fn columns(&mut self) -> [(&'static str, &mut usize); 10] {
        [
            ("episodes", &mut self.episodes),
            ("failovers", &mut self.failovers),
            ("migrations", &mut self.migrations),
            ("moved", &mut self.moved),
            ("  reads", &mut self.reads),
            ("acknowledged", &mut self.acknowledged),
            ("unknown", &mut self.unknown),
            ("  lost", &mut self.lost),
            ("non-linearizable", &mut self.illegal),
            ("failed", &mut self.failed),
        ]
    }

    pub fn add(&mut self, mut other: Tally) {
        for ((_, sum), (_, count)) in self.columns().into_iter().zip(other.columns()) {
            *sum += *count;
        }
    }
}

/// The path of the Porcupine program.
pub fn checker(args: &Args) -> Result<PathBuf, Failure> {
    let default = std::env::current_exe()?.with_file_name("linearizable");
    let path = args.checker.clone().unwrap_or(default);
    if !path.is_file() {
        return Err(format!("{} is missing: build tests/bench/linearizable", path.display()).into());
    }
    Ok(path)
}

/// Writes the checker's input.
pub fn save(lists: &[List], path: &Path) -> Result<(), Failure> {
    let operation = |Operation { client, server, time, outcome }: &Operation| {
        let (kind, value, length) = match outcome {
            Outcome::Appended(value, length) => ("append", value, *length),
            Outcome::Unknown(value) => ("unknown", value, 0),
            Outcome::Read(value) => ("last", value, 0),
        };
        json!({
            "client": client, "server": server, "kind": kind, "value": value, "length": length,
            "call": time.start.as_nanos() as u64, "return": time.end.as_nanos() as u64,
        })
    };
    let list = |list: &List| {
        let operations: Value = list.operations.iter().map(operation).collect();
        json!({ "key": list.key, "operations": operations, "final": list.content })
    };
    Ok(std::fs::write(path, lists.iter().map(list).collect::<Value>().to_string())?)
}

/// Checks the lists, which were saved at `path`. A history that proves nothing is an error.
pub fn check(args: &Args, lists: &[List], path: &Path, tally: &mut Tally) -> Result<(), Failure> {
    for list in lists {
        let before = *tally;
        for operation in &list.operations {
            match &operation.outcome {
                Outcome::Appended(value, _) => {
                    tally.acknowledged += 1;
                    tally.lost += usize::from(!list.content.contains(value));
                }
                Outcome::Unknown(_) => tally.unknown += 1,
                Outcome::Read(_) => tally.reads += 1,
            }
        }
        if tally.acknowledged == before.acknowledged || tally.reads == before.reads {
            return Err(format!("{} had no acknowledged write or no read", list.key).into());
        }
    }
    let output = Command::new(checker(args)?).arg(path).stderr(Stdio::inherit()).output()?;
    match String::from_utf8_lossy(&output.stdout).trim() {
        "Ok" if tally.lost > 0 => return Err("the checker accepted a lost write".into()),
        "Ok" => {}
        "Illegal" => tally.illegal += 1,
        other => return Err(format!("the checker failed or timed out: {other}").into()),
    }
    Ok(())
}
