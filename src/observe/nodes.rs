//! Sends `HOLDFAST STATE` to every pod that has an address, in groups if there are more than 128.
//!
//! A node that does not answer within one second is silent, and nothing more is concluded. A node
//! that was silent in the last reconcile gets a shorter wait, so that it does not delay the repair
//! of others. Its request continues in the background. If that is answered, the next reconcile
//! waits the full second again.
//!
//! The data nodes of a large, healthy cluster are first asked to leave out their peers. Only if
//! they disagree are those that have replied asked again in full. So are they after a refusal,
//! because the version gate needs the reply of a node that is too old for the brief form.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::state::NodeState;
use redis::Value;
use tokio::sync::Semaphore;

use super::history::{ClusterHistory, LateAnswers};
use crate::facts::{NodeView, Observed, PodFact, Roster};
use crate::resources::CONTROL_PORT;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;
use crate::runtime::link::{Endpoint, LinkError, Links};

/// How long a node that was silent before is waited for.
const SILENT_NODE_TIMEOUT: Duration = Duration::from_millis(150);

/// Limit on the peer entries in all replies that are awaited at once. 128 pods fit.
const PEERS_IN_FLIGHT_MAX: usize = 128 * 128;

/// Up to this many pods, full replies cost less than the risk of a second round.
const FULL_PODS_MAX: usize = 16;

type Answer = Result<NodeState, LinkError>;

/// Where the control port of a pod is; `None` while the pod has no address.
pub(crate) fn endpoint(cluster: &ClusterKey, pod: &PodFact) -> Option<Endpoint> {
    let address: IpAddr = pod.ip.parse().ok()?;
    let (cluster, pod_uid) = (cluster.clone(), pod.uid.clone());
    Some(Endpoint { cluster, pod_uid, address, port: CONTROL_PORT })
}

pub(super) async fn ask_all(
    ctx: &OperatorContext,
    key: &ClusterKey,
    observed: &mut Observed,
    password: &str,
    history: &mut ClusterHistory,
) {
    let late = |pod: &PodFact| history.is_silent(&pod.uid).then(|| history.late_answers());
    let query = |pod, late, is_brief| ask_pod(ctx, key, pod, password, late, is_brief);
    // With a pod in trouble they will not agree, and a second round would delay the repair.
    let is_well = |pod: &PodFact| pod.ready && !pod.deleting && !history.was_silent(&pod.uid);
    let is_brief = observed.pods.len() > FULL_PODS_MAX && observed.pods.iter().all(is_well);
    let data = observed.pods.iter().map(|pod| query(pod, late(pod), is_brief));
    let arbiters = observed.arbiters.iter().map(|pod| query(pod, late(pod), false));
    let mut answers = in_window(data.chain(arbiters).collect()).await;
    if is_brief {
        let has_replied = |(_, answer): &(_, &mut Option<Answer>)| {
            matches!(answer, Some(Ok(_) | Err(LinkError::Refused { .. })))
        };
        let replied: Vec<_> = observed.pods.iter().zip(&mut answers).filter(has_replied).collect();
        if let Some(roster) = roster(observed, &replied) {
            observed.roster = roster;
        } else {
            let full =
                in_window(replied.iter().map(|(pod, _)| query(pod, None, false)).collect()).await;
            replied.into_iter().zip(full).for_each(|((_, brief), full)| *brief = full);
        }
    }
    for (pod, answer) in observed.pods.iter_mut().chain(&mut observed.arbiters).zip(answers) {
        pod.view = match answer {
            None if pod.ip.is_empty() => NodeView::NotAsked,
            // It has an address but was not queried. It may still be a member.
            None => NodeView::Silent { for_ms: history.silent(&pod.uid) },
            Some(Ok(state)) => {
                let for_ms = history.answered(&pod.uid, &state);
                NodeView::Answered { for_ms, state: Box::new(state) }
            }
            Some(Err(why)) => {
                let for_ms = history.silent(&pod.uid);
                if for_ms == 0 {
                    tracing::info!(
                        namespace = key.namespace, cluster = key.name, pod = pod.name,
                        error = %why, "A node does not respond."
                    );
                }
                NodeView::Silent { for_ms }
            }
        };
    }
}

fn roster(observed: &Observed, replied: &[(&PodFact, &mut Option<Answer>)]) -> Option<Roster> {
    let views = replied.iter().map(|(_, answer)| match answer {
        Some(Ok(state)) => Some((state, state.peers_digest?)),
        _ => None,
    });
    Roster::agreed(observed.carried.cluster_id.as_ref()?, &views.collect::<Option<Vec<_>>>()?)
}

/// `None` for a pod that cannot answer. `late` is for one that was silent.
async fn ask_pod(
    ctx: &OperatorContext,
    key: &ClusterKey,
    pod: &PodFact,
    password: &str,
    late: Option<LateAnswers>,
    is_brief: bool,
) -> Option<Answer> {
    let at = endpoint(key, pod).filter(|_| may_answer(pod))?;
    let answer = match late {
        Some(late) => ask_silent(ctx, at, password, late).await,
        None => ask(&ctx.links, &at, password, is_brief).await,
    };
    Some(answer.and_then(|state| same_pod(pod, state)))
}

/// Runs one query for each pod, a limited number at a time. Each reply lists every node, so parsing
/// those of a large cluster takes seconds, which must not count against the other nodes' timeouts.
async fn in_window<T>(queries: Vec<impl Future<Output = T>>) -> Vec<T> {
    let window = &Semaphore::new(PEERS_IN_FLIGHT_MAX.div_ceil(queries.len().max(1)));
    let queries = queries.into_iter().map(|query| async move {
        let mut query = std::pin::pin!(query);
        let permit = window.acquire().await;
        if let Ok(answer) = tokio::time::timeout(SILENT_NODE_TIMEOUT, &mut query).await {
            return answer;
        }
        // The pods of a lost zone must not block the window for a second each.
        drop(permit);
        query.await
    });
    join_all(queries).await
}

/// False for a terminating pod whose container has exited. Its address may be released at any
/// moment, and a query would cost the full one-second timeout.
fn may_answer(pod: &PodFact) -> bool {
    !(pod.deleting && pod.container.running_id.is_empty() && pod.container.ended.is_some())
}

async fn ask_silent(
    ctx: &OperatorContext,
    at: Endpoint,
    password: &str,
    late: LateAnswers,
) -> Answer {
    let (links, wake) = (Arc::clone(&ctx.links), ctx.wake.clone());
    let (key, password) = (at.cluster.clone(), password.to_owned());
    let deadline = LinkError::Deadline((at.address, at.port).into());
    let whole = tokio::spawn(async move {
        let started = tokio::time::Instant::now();
        let answer = ask(&links, &at, &password, false).await;
        if answer.is_ok() && started.elapsed() > SILENT_NODE_TIMEOUT {
            late.add(&at.pod_uid);
            // The receiver is gone only when the operator ends.
            let _ = wake.send(key);
        }
        answer
    });
    match tokio::time::timeout(SILENT_NODE_TIMEOUT, whole).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(_)) | Err(_) => Err(deadline),
    }
}

pub(super) async fn ask(links: &Links, at: &Endpoint, password: &str, is_brief: bool) -> Answer {
    let address = (at.address, at.port).into();
    let mut cmd = redis::cmd("HOLDFAST");
    cmd.arg("STATE").arg(is_brief.then_some("BRIEF"));
    let text = match links.ask(at, password, &cmd).await? {
        Value::BulkString(text) => text,
        other => {
            let reason = format!("expected a bulk string, got {other:?}");
            return Err(LinkError::Broken { address, reason });
        }
    };
    NodeState::from_json(&text).map_err(|e| LinkError::Broken {
        address,
        reason: format!("invalid HOLDFAST STATE reply: {e}"),
    })
}

/// An address is never trusted: if another pod answers there, this one is silent.
fn same_pod(pod: &PodFact, state: NodeState) -> Result<NodeState, LinkError> {
    if state.pod_uid.is_empty() || state.pod_uid == pod.uid {
        return Ok(state);
    }
    let address: IpAddr = pod.ip.parse().unwrap_or(IpAddr::from([0, 0, 0, 0]));
    let reason = format!("its IP address is in use by the pod with UID {}", state.pod_uid);
    Err(LinkError::Broken { address: (address, CONTROL_PORT).into(), reason })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn only_the_pods_of_a_large_cluster_are_queried_in_groups() {
        for (pods, at_once) in [(128, 128), (1024, 16)] {
            let started = Cell::new(0);
            let query = |_| async {
                started.set(started.get() + 1);
                std::future::pending::<()>().await;
            };
            tokio::task::unconstrained(in_window((0..pods).map(query).collect())).now_or_never();
            assert_eq!(started.get(), at_once);
        }
    }

    #[tokio::test]
    async fn silent_pods_make_room_for_the_others() {
        let all_started = Barrier::new(200);
        let queries = in_window((0..200).map(|_| all_started.wait()).collect());
        assert!(tokio::time::timeout(Duration::from_secs(30), queries).await.is_ok());
    }
}
