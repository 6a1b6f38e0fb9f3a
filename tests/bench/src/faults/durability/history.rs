//! What the clients saw, and its checks: lost writes, the sequence of pipelines, and Porcupine.

use std::collections::BTreeMap;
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
    /// The number of the client's connection, if the operation must keep its position there.
    pub connection: Option<usize>,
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

impl List {
    /// Counts the operations that took effect before an earlier one of their connection. Porcupine
    /// cannot see that within a pipeline, where all requests are concurrent.
    fn reordered(&self) -> usize {
        let position = |value: &String| Some(self.content.iter().position(|one| one == value)? + 1);
        // For each connection, the last position that it has written or read.
        let (mut latest, mut count) = (BTreeMap::new(), 0);
        for Operation { client, connection, outcome, .. } in &self.operations {
            let Some(connection) = connection else { continue };
            let (at, added) = match outcome {
                Outcome::Appended(_, length) => (Some(*length as usize), 1),
                Outcome::Unknown(value) => (position(value), 1),
                Outcome::Read(value) => (position(value).or(Some(0)), 0),
            };
            let Some(at) = at else { continue };
            count += usize::from(at < latest.insert((client, connection), at).unwrap_or(0) + added);
        }
        count
    }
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
    /// Episodes in which the harness made a second primary a replica.
    pub demoted: usize,
    pub reads: usize,
    pub acknowledged: usize,
    pub unknown: usize,
    pub lost: usize,
    /// Episodes in which a shard recorded that writes may be lost.
    pub recorded: usize,
    pub reordered: usize,
    /// Episodes that Porcupine rejected.
    pub illegal: usize,
    pub failed: usize,
}

impl Tally {
    /// Each count with its title in the report.
    pub fn columns(&mut self) -> [(&'static str, &mut usize); 13] {
        [
            ("episodes", &mut self.episodes),
            ("failovers", &mut self.failovers),
            ("migrations", &mut self.migrations),
            ("moved", &mut self.moved),
            ("demoted", &mut self.demoted),
            ("  reads", &mut self.reads),
            ("acknowledged", &mut self.acknowledged),
            ("unknown", &mut self.unknown),
            ("  lost", &mut self.lost),
            ("recorded", &mut self.recorded),
            ("reordered", &mut self.reordered),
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
    let operation = |Operation { client, server, time, outcome, .. }: &Operation| {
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
        tally.reordered += list.reordered();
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

#[cfg(test)]
mod tests {
    use super::*;

    fn pipeline(outcomes: impl IntoIterator<Item = Outcome>, content: &str) -> List {
        let operation = |outcome| Operation {
            client: 0,
            connection: Some(0),
            server: SocketAddrV4::new([127, 0, 0, 1].into(), 1),
            time: Duration::ZERO..Duration::ZERO,
            outcome,
        };
        let content = content.split_whitespace().map(str::to_owned).collect();
        List {
            operations: outcomes.into_iter().map(operation).collect(),
            content,
            ..List::default()
        }
    }

    #[test]
    fn a_request_that_overtakes_another_is_counted() {
        let write = |value: &str, length| Outcome::Appended(value.into(), length);
        let read = |value: &str| Outcome::Read(value.into());
        let unknown = |value: &str| Outcome::Unknown(value.into());
        for (outcomes, expected) in [
            ([write("a", 1), write("b", 2)], 0),
            ([write("b", 2), write("a", 1)], 1),
            ([write("b", 2), read("a")], 1),
            ([read("b"), write("b", 2)], 1),
            ([unknown("b"), write("a", 1)], 1),
            ([read("b"), unknown("b")], 1),
            ([unknown("c"), read("")], 0),
        ] {
            assert_eq!(pipeline(outcomes, "a b").reordered(), expected);
        }
    }

    #[test]
    fn unknown_increments_get_the_numbers_that_nobody_has_received() {
        let unknown = || Outcome::Unknown("none".into());
        let mut counter = pipeline([Outcome::Appended("2".into(), 2), unknown(), unknown()], "");
        counter.count_to(2);
        assert_eq!(counter.content, ["1", "2"]);
        let values = counter.operations.iter().filter_map(|one| match &one.outcome {
            Outcome::Unknown(value) => Some(value.as_str()),
            _ => None,
        });
        assert_eq!(values.collect::<Vec<_>>(), ["1", "none"]);
    }
}
