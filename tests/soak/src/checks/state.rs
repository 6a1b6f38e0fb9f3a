//! Users, scripts and settings that are sent to one primary, and that every node must then keep.

use holdfast_testkit::field;

use super::{Check, Verdict, eventually, status};
use crate::client::{Connection, command};
use crate::cluster::{Cluster, Pod};
use crate::log;
use crate::random::Random;
use crate::workload::leaves;

/// No manifest sets it.
const DIRECTIVE: &str = "slowlog-max-len";

/// What the commands so far must have left on every node.
#[derive(Default)]
pub(crate) struct State {
    changes: usize,
    /// A user's password is its name.
    users: Vec<String>,
    deleted_users: Vec<String>,
    /// Their SHA-1 digests.
    scripts: Vec<String>,
    setting: Option<String>,
}

impl State {
    /// Adds two users and a script, and changes the setting. Once every node has that, it deletes
    /// the oldest user. So each old copy of the state differs from the present one.
    pub(crate) fn change(&mut self, cluster: &Cluster<'_>, random: &mut Random) -> Verdict {
        self.changes += 1;
        let number = 1000 + self.changes;
        let mut send = |line: String| send_to_a_primary(cluster, &line, random);
        for user in [format!("a{number}"), format!("b{number}")] {
            send(format!("ACL SETUSER {user} on >{user} +echo"))?;
            self.users.push(user);
        }
        self.scripts.push(send(format!("SCRIPT LOAD return({number})"))?);
        send(format!("CONFIG SET {DIRECTIVE} {number}"))?;
        self.setting = Some(number.to_string());
        self.check(cluster)?;
        let user = self.users.remove(0);
        send(format!("ACL DELUSER {user}"))?;
        self.deleted_users.push(user);
        self.check(cluster)
    }

    /// Even the loss of every copy brings no deleted user back.
    pub(crate) fn excuse_loss(&mut self) {
        (self.users, self.scripts, self.setting) = Default::default();
    }

    pub(crate) fn check(&self, cluster: &Cluster<'_>) -> Verdict {
        eventually(|| {
            cluster.refresh().iter().filter(|pod| pod.has_data()).try_for_each(|pod| {
                let wrong = self.wrong_replies(status::connect(cluster, pod)?).join("; ");
                Check::State.require(wrong.is_empty(), || format!("on {}, {wrong}", pod.name))
            })
        })
    }

    fn wrong_replies(&self, mut node: Connection) -> Vec<String> {
        let mut expected = Vec::new();
        if let Some(value) = &self.setting {
            expected.push((format!("CONFIG GET {DIRECTIVE}"), vec![DIRECTIVE, value]));
        }
        expected.extend(self.scripts.iter().map(|it| (format!("SCRIPT EXISTS {it}"), vec!["1"])));
        expected.extend(self.deleted_users.iter().map(|it| (format!("ACL GETUSER {it}"), vec![])));
        // These come last, because they take the connection's permissions away.
        for user in &self.users {
            expected.push((format!("AUTH {user} {user}"), vec!["OK"]));
            expected.push((format!("ECHO {user}"), vec![user]));
        }
        let wrong = expected.into_iter().filter_map(|(line, expected)| {
            let reply = node.call(&[command(&line)]);
            let found = reply.map_or_else(|error| vec![error.to_string()], |it| leaves(&it));
            (found != expected).then(|| format!("{line} gets {found:?} instead of {expected:?}"))
        });
        wrong.collect()
    }
}

/// Returns the reply. The command must be idempotent.
fn send_to_a_primary(cluster: &Cluster<'_>, line: &str, random: &mut Random) -> Verdict<String> {
    eventually(|| {
        let mut pods = cluster.refresh();
        random.shuffle(&mut pods);
        for pod in pods.into_iter().filter(Pod::has_data) {
            let mut node = status::connect(cluster, &pod)?;
            if field(&node.text("INFO replication"), "role") == "master" {
                let reply = node.text(line);
                let outcome = format!("on {}, {line} gets {reply:?}", pod.name);
                log(&outcome);
                Check::State.require(!reply.is_empty() && !reply.starts_with('-'), || outcome)?;
                return Ok(reply);
            }
        }
        Err(Check::Status.violation("Ready without a primary"))
    })
}
