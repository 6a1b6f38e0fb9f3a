//! Leader election with a Lease, and the fencing token that goes with it.
//!
//! A candidate never compares its clock with a time that another process wrote. It measures on its
//! own monotonic clock how long the Lease has not changed, and takes over after the Lease's
//! duration. A holder stops after `renew_deadline` without a renewal, which is shorter. Together
//! these bound the overlap of two leaders. The token covers the rest: a node refuses commands from
//! the older leader.
//!
//! ```text
//!   token = max(transitions of the Lease, token of the last holder, highest seen on a node) + 1
//! ```
//!
//! The token is written to the Lease before its first use, with the resourceVersion as a
//! precondition. So an operator that has lost the Lease cannot raise its token.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The released log target, which `--log-level` filters may name.
const LOG: &str = "holdfast::controller::lease";

/// Annotation of the Lease with the holder's fencing token.
const ANNOTATION_TOKEN: &str = "holdfast.dev/fencing-token";

/// The Lease, this candidate's identity, and the election timeouts.
#[derive(Debug, Clone)]
pub struct LeaseSettings {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease.
    pub name: String,
    /// This candidate's identity, unique among the processes that run at the same time.
    pub identity: String,
    /// Time without a change after which the holder is taken for dead.
    pub duration: Duration,
    /// Time without a successful renewal after which the holder stops by itself.
    pub renew_deadline: Duration,
    /// Time between two attempts.
    pub retry_period: Duration,
}

/// Why the Lease could not be taken, kept or used.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// The API request failed.
    #[error("failed to write Lease {name}: {source}")]
    Api {
        /// Name of the Lease.
        name: String,
        /// What the API server or the connection said.
        #[source]
        source: Box<kube::Error>,
    },
    /// The API server did not answer in time.
    #[error("failed to write Lease {name}: timed out")]
    Deadline {
        /// Name of the Lease.
        name: String,
    },
    /// Another operator is the leader now.
    #[error("lost Lease {name} to {holder}")]
    Lost {
        /// Name of the Lease.
        name: String,
        /// Who holds it.
        holder: String,
    },
}

/// What a candidate knows of the Lease, by its own clock.
#[derive(Debug, Default)]
struct Watched {
    version: String,
    unchanged_since: Option<Instant>,
}

impl Watched {
    /// Whether the Lease may be taken now.
    fn may_take(&mut self, lease: &Lease, identity: &str, now: Instant) -> bool {
        let version = lease.resource_version().unwrap_or_default();
        if self.unchanged_since.is_none() || self.version != version {
            self.version = version;
            self.unchanged_since = Some(now);
        }
        let spec = lease.spec.as_ref();
        let holder = spec.and_then(|s| s.holder_identity.as_deref()).unwrap_or_default();
        // Our own name is that of an earlier incarnation of this pod, which has ended.
        if holder.is_empty() || holder == identity {
            return true;
        }
        let seconds = spec.and_then(|s| s.lease_duration_seconds).unwrap_or(0).max(0);
        let timeout = Duration::from_secs(u64::from(seconds.unsigned_abs()));
        self.unchanged_since.is_some_and(|since| now.duration_since(since) >= timeout)
    }
}

/// The Lease, while it is ours.
pub struct Leadership {
    api: Api<Lease>,
    settings: LeaseSettings,
    lease: Mutex<Lease>,
    token: AtomicU64,
    /// The token has been sent to a node.
    used: AtomicBool,
    started: Instant,
    renewed_after_ms: AtomicU64,
}

/// Waits until the Lease is ours.
pub async fn acquire(client: &Client, settings: &LeaseSettings) -> Leadership {
    let api: Api<Lease> = Api::namespaced(client.clone(), &settings.namespace);
    let mut watched = Watched::default();
    let mut logged_holder = String::new();
    loop {
        let asked_at = Instant::now();
        let attempt = attempt(&api, settings, &mut watched);
        match tokio::time::timeout(settings.renew_deadline, attempt).await {
            Ok(Ok(Attempt::Taken(lease))) => {
                let token = token_of(&lease);
                return Leadership {
                    api,
                    settings: settings.clone(),
                    lease: Mutex::new(lease),
                    token: AtomicU64::new(token),
                    used: AtomicBool::new(false),
                    started: asked_at,
                    renewed_after_ms: AtomicU64::new(0),
                };
            }
            Ok(Ok(Attempt::HeldBy(holder))) => {
                if holder != logged_holder {
                    tracing::info!(
                        target: LOG, holder,
                        "Another operator is the leader; standing by."
                    );
                    logged_holder = holder;
                }
            }
            Ok(Err(e)) => tracing::warn!(target: LOG, error = %e, "Failed to acquire the Lease."),
            Err(_) => {
                tracing::warn!(
                    target: LOG,
                    "Timed out acquiring the Lease."
                );
            }
        }
        tokio::time::sleep(settings.retry_period).await;
    }
}

#[allow(clippy::large_enum_variant, reason = "returned once per renewal, and never stored")]
enum Attempt {
    Taken(Lease),
    HeldBy(String),
}

async fn attempt(
    api: &Api<Lease>,
    settings: &LeaseSettings,
    watched: &mut Watched,
) -> Result<Attempt, Box<kube::Error>> {
    let Some(lease) = api.get_opt(&settings.name).await? else {
        let fresh = taken(None, settings);
        return match api.create(&PostParams::default(), &fresh).await {
            Ok(lease) => Ok(Attempt::Taken(lease)),
            Err(kube::Error::Api(status)) if status.code == 409 => {
                Ok(Attempt::HeldBy("another operator".to_owned()))
            }
            Err(e) => Err(Box::new(e)),
        };
    };
    if !watched.may_take(&lease, &settings.identity, Instant::now()) {
        return Ok(Attempt::HeldBy(holder_of(&lease)));
    }
    let desired = taken(Some(&lease), settings);
    match api.replace(&settings.name, &PostParams::default(), &desired).await {
        Ok(lease) => Ok(Attempt::Taken(lease)),
        Err(kube::Error::Api(status)) if status.code == 409 => {
            Ok(Attempt::HeldBy("another operator".to_owned()))
        }
        Err(e) => Err(Box::new(e)),
    }
}

/// The Lease as it is when we have taken it from its last holder.
fn taken(last: Option<&Lease>, settings: &LeaseSettings) -> Lease {
    let last_spec = last.and_then(|l| l.spec.as_ref());
    let transitions = last_spec.and_then(|s| s.lease_transitions).unwrap_or(0).saturating_add(1);
    let past_token = last.map_or(0, token_of);
    let token = past_token.max(u64::from(transitions.unsigned_abs())).saturating_add(1);
    let now = MicroTime(Timestamp::now());
    let spec = LeaseSpec {
        acquire_time: Some(now.clone()),
        holder_identity: Some(settings.identity.clone()),
        lease_duration_seconds: i32::try_from(settings.duration.as_secs()).ok(),
        lease_transitions: Some(transitions),
        renew_time: Some(now),
        ..LeaseSpec::default()
    };
    let mut lease = last.cloned().unwrap_or_else(|| Lease {
        metadata: ObjectMeta { name: Some(settings.name.clone()), ..ObjectMeta::default() },
        spec: None,
    });
    lease.annotations_mut().insert(ANNOTATION_TOKEN.to_owned(), token.to_string());
    lease.spec = Some(spec);
    lease
}

fn token_of(lease: &Lease) -> u64 {
    lease.annotations().get(ANNOTATION_TOKEN).and_then(|t| t.parse().ok()).unwrap_or(0)
}

fn holder_of(lease: &Lease) -> String {
    let holder = lease.spec.as_ref().and_then(|s| s.holder_identity.clone());
    holder.filter(|h| !h.is_empty()).unwrap_or_else(|| "nobody".to_owned())
}

impl Leadership {
    /// The token that a command to a node carries.
    pub fn show_token(&self) -> u64 {
        self.used.store(true, Ordering::Release);
        self.token.load(Ordering::Acquire)
    }

    /// False once the last renewal is older than the deadline. From then on this leader must not
    /// change anything.
    pub(crate) fn is_valid(&self) -> bool {
        let renewed = Duration::from_millis(self.renewed_after_ms.load(Ordering::Acquire));
        self.started.elapsed() < renewed + self.settings.renew_deadline
    }

    /// Durably raises the token above `seen`, if a node got that from another operator.
    pub async fn raise_above(&self, seen: u64) -> Result<(), LeaseError> {
        let own = || self.token.load(Ordering::Acquire);
        let is_ours = || seen == own() && self.used.load(Ordering::Acquire);
        if seen < own() || is_ours() {
            return Ok(());
        }
        let mut lease = self.lease.lock().await;
        if seen < own() || is_ours() {
            return Ok(());
        }
        let token = seen.saturating_add(1);
        let mut desired = lease.clone();
        desired.annotations_mut().insert(ANNOTATION_TOKEN.to_owned(), token.to_string());
        *lease = self.write(desired).await?;
        self.token.store(token, Ordering::Release);
        tracing::info!(
            target: LOG, token,
            "The fencing token was raised above one that a node has seen."
        );
        Ok(())
    }

    /// Renews the Lease until it is lost, and returns the reason.
    pub(crate) async fn keep(&self) -> LeaseError {
        let mut last_attempt = self.started;
        loop {
            // A slow attempt has waited long enough.
            tokio::time::sleep_until(last_attempt + self.settings.retry_period).await;
            last_attempt = Instant::now();
            let Err(e) = self.renew().await else { continue };
            if matches!(e, LeaseError::Lost { .. }) || !self.is_valid() {
                return e;
            }
            tracing::warn!(target: LOG, error = %e, "Failed to renew the Lease; retrying.");
        }
    }

    async fn renew(&self) -> Result<(), LeaseError> {
        let asked_at = self.started.elapsed();
        let mut lease = self.lease.lock().await;
        let renewed = |mut lease: Lease| {
            if let Some(spec) = lease.spec.as_mut() {
                spec.renew_time = Some(MicroTime(Timestamp::now()));
            }
            lease
        };
        *lease = match self.write(renewed(lease.clone())).await {
            // Write again, because candidates time from the last change, which may be long ago.
            Err(LeaseError::Lost { .. }) => {
                self.write(renewed(self.adopt_foreign_edit().await?)).await?
            }
            other => other?,
        };
        let asked_at_ms = u64::try_from(asked_at.as_millis()).unwrap_or(u64::MAX);
        self.renewed_after_ms.fetch_max(asked_at_ms, Ordering::AcqRel);
        Ok(())
    }

    /// Rereads the Lease after a conflict. A manual edit, or our write with a lost reply, is fine.
    async fn adopt_foreign_edit(&self) -> Result<Lease, LeaseError> {
        let name = || self.settings.name.clone();
        let lease = self.hedged(|| self.api.get(&self.settings.name)).await?;
        if holder_of(&lease) != self.settings.identity
            || token_of(&lease) != self.token.load(Ordering::Acquire)
        {
            return Err(LeaseError::Lost { name: name(), holder: holder_of(&lease) });
        }
        Ok(lease)
    }

    /// Releases the Lease, so that the next leader does not have to wait.
    pub(crate) async fn release(&self) -> Result<(), LeaseError> {
        let mut lease = self.lease.lock().await;
        let mut desired = lease.clone();
        if let Some(spec) = desired.spec.as_mut() {
            spec.holder_identity = Some(String::new());
            spec.lease_duration_seconds = Some(1);
        }
        *lease = self.write(desired).await?;
        Ok(())
    }

    async fn write(&self, desired: Lease) -> Result<Lease, LeaseError> {
        let params = PostParams::default();
        self.hedged(|| self.api.replace(&self.settings.name, &params, &desired)).await
    }

    /// Sends a request again after each retry period, and keeps the earlier ones open. A dead
    /// connection needs the former, and a slow server the latter. Only the first one's error
    /// counts: a later write may meet the effect of an earlier one whose reply is still to come.
    async fn hedged<F>(&self, send: impl Fn() -> F) -> Result<Lease, LeaseError>
    where
        F: Future<Output = kube::Result<Lease>>,
    {
        let (mut open, mut is_first) = (FuturesUnordered::new(), true);
        let mut ticks = tokio::time::interval(self.settings.retry_period);
        let deadline = Instant::now() + self.settings.renew_deadline / 2;
        let failure = loop {
            tokio::select! {
                biased;
                Some(answer) = open.next() => match answer {
                    (_, Ok(lease)) => return Ok(lease),
                    (true, Err(error)) => break Some(error),
                    (false, Err(_)) => {}
                },
                () = tokio::time::sleep_until(deadline) => break None,
                _ = ticks.tick() => {
                    let is_first = std::mem::take(&mut is_first);
                    open.push(send().map(move |result| (is_first, result)));
                }
            }
        };
        let name = self.settings.name.clone();
        Err(match failure {
            Some(kube::Error::Api(status)) if status.code == 409 => {
                LeaseError::Lost { name, holder: "another operator".to_owned() }
            }
            Some(error) => LeaseError::Api { name, source: Box::new(error) },
            None => LeaseError::Deadline { name },
        })
    }
}

#[cfg(test)]
mod tests;
