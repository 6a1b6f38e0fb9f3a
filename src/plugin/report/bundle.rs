//! The contents of a support bundle. Every way in is filtered and counted. Pure.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::fields::Filter;

pub(super) const SECTION_BYTES_MAX: usize = 16 << 20;

/// Parts that one note names.
const PARTS_MAX: usize = 20;

/// Why a part is missing. It holds no foreign text, which could quote a reply or a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Gap {
    #[error("forbidden; ask for the permission to read it")]
    Forbidden,
    #[error("not found")]
    NotFound,
    #[error("the API server answered with status {0}")]
    Status(u16),
    #[error("the connection failed, or the reply is unreadable")]
    Unreadable,
    #[error("no answer in time")]
    Silent,
    #[error("the time was up; raise --timeout")]
    Deadline,
    #[error("over the size limit; for logs, lower --tail")]
    Size,
    #[error("the container has not started")]
    NotStarted,
    #[error("kubectl port-forward failed; it needs kubectl, a running pod and pods/portforward")]
    Forward,
    #[error("none found; check --operator-namespace")]
    NoOperator,
}

#[derive(Default)]
pub(super) struct Bundle {
    filter: Filter,
    /// The entries of each section, and their size in the file.
    sections: BTreeMap<&'static str, (Map<String, Value>, usize)>,
    gaps: BTreeMap<Gap, Vec<String>>,
}

impl Bundle {
    /// Lets later messages mention the names in this object.
    pub(super) fn learn(&mut self, object: &Value) {
        self.filter.object(object);
    }

    pub(super) fn add(&mut self, section: &'static str, name: &str, object: &Value) {
        let kept = self.filter.object(object);
        self.insert(section, name, kept);
    }

    pub(super) fn add_log(&mut self, name: &str, lines: impl Iterator<Item = Value>) {
        let kept = lines.map(|line| self.filter.log_line(&line)).collect();
        self.insert("logs", name, kept);
    }

    pub(super) fn miss(&mut self, part: String, gap: Gap) {
        self.gaps.entry(gap).or_default().push(part);
    }

    pub(super) fn has_cluster_objects(&self) -> bool {
        self.sections.contains_key("objects")
    }

    /// One note for each cause.
    pub(super) fn missing(&self) -> Vec<String> {
        let note = |(gap, parts): (&Gap, &Vec<String>)| match parts.split_at_checked(PARTS_MAX) {
            Some((first, rest @ [_, ..])) => {
                format!("{} and {} more: {gap}", first.join(", "), rest.len())
            }
            _ => format!("{}: {gap}", parts.join(", ")),
        };
        self.gaps.iter().map(note).collect()
    }

    pub(super) fn finish(self, now: Timestamp) -> Value {
        let (version, time) = (env!("CARGO_PKG_VERSION"), now.to_string());
        let about = json!({"pluginVersion": version, "time": time, "missing": self.missing()});
        let sections = self.sections.into_iter().map(|(name, (entries, _))| (name, entries.into()));
        [("about", about)].into_iter().chain(sections).collect()
    }

    fn insert(&mut self, section: &'static str, name: &str, kept: Value) {
        let bytes = format!("{:#}", json!({section: {name: kept}})).len();
        let (entries, used) = self.sections.entry(section).or_default();
        if *used + bytes > SECTION_BYTES_MAX {
            return self.miss(format!("{section}/{name}"), Gap::Size);
        }
        *used += bytes;
        entries.insert(name.to_owned(), kept);
    }
}
