//! The terms of a standby, and what its nodes and its agent report.
//!
//! A *term* is the value of `holdfast-standby`. Each period as a standby has its own, so that a
//! promotion can end exactly that one. The term of a cluster that was demoted is its token.
//!
//! Nodes learn of a demotion one by one. Until the last has, a failover or a slot migration can
//! bring more writes. So a primary names the token to its followers only once it is *sealed*.

use serde::{Deserialize, Serialize};

const FIRST: &str = "new.";

/// The term of a cluster that is created as a standby.
pub fn first_term(cluster_id: &str) -> String {
    format!("{FIRST}{cluster_id}")
}

/// The term and the token of a cluster that is demoted at this Unix time.
pub fn token(cluster_id: &str, time_ms: i64) -> String {
    format!("{cluster_id}.{time_ms}")
}

/// The cluster ID and the Unix time of a token. `None` for any other text, such as a first term.
pub fn parse_token(term: &str) -> Option<(&str, i64)> {
    let (cluster_id, time_ms) = term.split_once('.').filter(|_| !term.starts_with(FIRST))?;
    Some((cluster_id, time_ms.parse().ok()?))
}

/// What `HOLDFAST STATE` says about the slots of a node's shard, as that node has them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StandbyState {
    /// The term that keeps clients from writing. `None` if they can write.
    pub term: Option<String>,
    /// This process has got `HOLDFAST SEAL` for the term, so its followers can reach the token.
    pub is_sealed: bool,
    /// The ID of the cluster that the slots follow, if it is a Holdfast cluster.
    pub source_cluster: Option<String>,
    /// The slots that follow a source. They have a position, or are being copied.
    pub following_slots: u16,
    /// The slots that are neither complete copies nor the final data of a demoted cluster.
    pub incomplete_slots: u16,
    /// The following slots have every write that the source acknowledged before this Unix time.
    /// After a promotion, they had those then. `None` if there are none, or one was never complete.
    pub complete_ms: Option<i64>,
    /// The source was demoted with this token, and every slot has its final data.
    pub source_token: Option<String>,
}

/// What the agent of a standby reports, besides the step and the failure in `State::load`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FollowerState {
    /// The bytes of replication streams that this process has applied.
    pub streamed_bytes: u64,
    /// The bytes that it has copied into slots that had never been complete.
    pub copied_bytes: u64,
    /// The bytes that it has copied into other slots.
    pub recopied_bytes: u64,
    /// The source is itself a standby, with this term.
    pub source_term: Option<String>,
    /// Following on would give up data. `Instructions::recopy` must have this value to allow it.
    pub consent: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_term_of_a_demotion_is_a_token() {
        assert_eq!(parse_token(&token("c0ffee", 17)), Some(("c0ffee", 17)));
        assert_eq!(parse_token(&first_term("1234")), None);
        assert_eq!(parse_token("c0ffee"), None);
    }
}
