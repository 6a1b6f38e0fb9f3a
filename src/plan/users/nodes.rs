//! What the nodes have made of the file of users. Gateways and Sentinel ports use their users.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::state::revision_of;

use crate::facts::{Observed, PodFact};
use crate::resources::accounts::Account;
use crate::validate::fnv64;

pub(super) struct Nodes<'a> {
    /// A pod that may have an earlier file. One that is down can return with it.
    pub(super) lagging: Option<&'a str>,
    pods: Vec<&'a PodFact>,
    pub(super) versions: BTreeSet<&'a str>,
    /// By user name: its lines, and the version of a node that has rejected all of them.
    lines: BTreeMap<&'a str, (Vec<&'a str>, Option<&'a str>)>,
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
        // A node counts from the line after the revision.
        let numbered = file.lines().enumerate().skip(1);
        let named: Vec<_> =
            numbered.filter_map(|(at, line)| Some((line.split(' ').nth(1)?, at, line))).collect();
        let lines = named.chunk_by(|a, b| a.0 == b.0).filter_map(|all| {
            let rejects =
                |fault: &str| all.iter().all(|it| fault.contains(&format!(":{}: ", it.1)));
            let version = faulty.iter().find(|it| rejects(&it.users_fault)).map(|it| &*it.version);
            Some((all.first()?.0, (all.iter().map(|it| it.2).collect(), version)))
        });
        let versions = pods.iter().filter_map(|pod| Some(&*pod.view.state()?.version)).collect();
        Self { lagging, versions, lines: lines.collect(), pods }
    }

    pub(super) fn line_of(&self, username: &str) -> Option<(&'a str, Option<&'a str>)> {
        let (lines, version) = self.lines.get(username)?;
        Some((lines.first()?, *version))
    }

    pub(super) fn all_have(&self, account: &Account, line: &str) -> bool {
        !self.pods.is_empty()
            && self.lagging.is_none()
            && self.line_of(&account.username) == Some((line, None))
    }

    /// Entries for [`Account::rejected`].
    pub(super) fn rejection(&self, username: &str) -> Vec<(u64, String)> {
        let Some((lines, Some(version))) = self.lines.get(username) else { return Vec::new() };
        let entry = |line: &&str| {
            let rules = line.split(' ').skip(3).skip_while(|it| it.starts_with('#'));
            (fnv64(rules.collect::<Vec<_>>().join(" ").as_bytes()), (*version).to_owned())
        };
        lines.iter().map(entry).collect()
    }

    pub(super) fn may_run(&self, version: &str) -> bool {
        let may_run = |pod: &&PodFact| pod.view.state().is_none_or(|it| it.version == version);
        self.pods.is_empty() || self.pods.iter().any(may_run)
    }

    pub(super) fn awaited(&self) -> String {
        self.lagging.map_or("the nodes".to_owned(), |pod| format!("pod {pod}"))
    }
}
