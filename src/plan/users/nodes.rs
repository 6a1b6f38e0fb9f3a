//! What the nodes have made of the file of users. Gateways and Sentinel ports use their users.

use std::collections::BTreeMap;

use holdfast_wire::state::revision_of;

use crate::facts::{Observed, PodFact};
use crate::resources::accounts::Account;
use crate::validate::fnv64;

pub(super) struct Nodes<'a> {
    /// A pod that may have an earlier file. One that is down can return with it.
    pub(super) lagging: Option<&'a str>,
    pods: Vec<&'a PodFact>,
    /// By user name: its line, and the version of a node that has rejected it.
    lines: BTreeMap<&'a str, (&'a str, Option<&'a str>)>,
}

impl<'a> Nodes<'a> {
    pub(super) fn of(observed: &'a Observed, file: &'a str) -> Self {
        // A pod that is not scheduled has mounted nothing yet.
        let pods: Vec<_> = observed.pods.iter().filter(|pod| !pod.machine.is_empty()).collect();
        let loaded = |pod: &&'a PodFact| {
            pod.view.state().filter(|it| it.users_revision == revision_of(file))
        };
        let lagging = pods.iter().find(|pod| loaded(pod).is_none()).map(|pod| &*pod.name);
        let faulty: Vec<_> =
            pods.iter().filter_map(loaded).filter(|it| !it.users_fault.is_empty()).collect();
        let mut lines = BTreeMap::new();
        // A node counts from the line after the revision, and takes a user's first line.
        for (number, line) in file.lines().enumerate().skip(1) {
            let Some(name) = line.split(' ').nth(1) else { continue };
            let rejecting =
                faulty.iter().find(|it| it.users_fault.contains(&format!(":{number}: ")));
            lines.entry(name).or_insert((line, rejecting.map(|it| &*it.version)));
        }
        Self { lagging, pods, lines }
    }

    pub(super) fn line_of(&self, username: &str) -> Option<(&'a str, Option<&'a str>)> {
        self.lines.get(username).copied()
    }

    pub(super) fn all_have(&self, account: &Account, line: &str) -> bool {
        !self.pods.is_empty()
            && self.lagging.is_none()
            && self.line_of(&account.username) == Some((line, None))
    }

    /// An entry for [`Account::rejected`].
    pub(super) fn rejection(&self, username: &str) -> Option<(u64, String)> {
        let (line, version) = self.line_of(username)?;
        let rules = line.split(' ').skip(3).skip_while(|it| it.starts_with('#'));
        Some((fnv64(rules.collect::<Vec<_>>().join(" ").as_bytes()), version?.to_owned()))
    }

    pub(super) fn may_run(&self, version: &str) -> bool {
        let may_run = |pod: &&PodFact| pod.view.state().is_none_or(|it| it.version == version);
        self.pods.is_empty() || self.pods.iter().any(may_run)
    }

    pub(super) fn awaited(&self) -> String {
        self.lagging.map_or("the nodes".to_owned(), |pod| format!("pod {pod}"))
    }
}
