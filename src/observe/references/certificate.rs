//! Checks whether a new pod could use the TLS Secret and join the running nodes.
//!
//! The checks are the node's own (`holdfast-pki`). The private key is checked when the Secret is
//! read, and is not kept. Everything that depends on the time, the spec or the nodes is checked at
//! each observation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_pki::{Chain, Defect, RootCertStore, UnixTime, roots_from_pem};
use k8s_openapi::ByteString;

use crate::api::{RedisClusterSpec, Tls};
use crate::facts::{CertificateFact, Observed};
use crate::resources::{nodes_name, pod_name};
use crate::runtime::cache::ClusterKey;

/// Tolerance for a certificate that was just issued by a host whose clock is ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(5);

/// The key of a TLS Secret that cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum BundleError {
    #[error("{0} is missing; tls.crt, tls.key and ca.crt are required")]
    Missing(&'static str),
    #[error("{0}: {1}")]
    Invalid(&'static str, Defect),
}

/// The public parts of a TLS Secret whose key matches its certificate.
#[derive(Clone, Debug)]
pub(super) struct Bundle {
    chain: Chain,
    roots: Arc<RootCertStore>,
}

impl Bundle {
    /// The error says what is wrong and how to fix it.
    pub(super) fn read(data: &BTreeMap<String, ByteString>) -> Result<Self, BundleError> {
        let entry = |key: &'static str| {
            data.get(key).map(|value| value.0.as_slice()).ok_or(BundleError::Missing(key))
        };
        let within = |key: &'static str| move |defect: Defect| BundleError::Invalid(key, defect);
        let chain = Chain::from_pem(entry("tls.crt")?).map_err(within("tls.crt"))?;
        chain.check_key(entry("tls.key")?).map_err(within("tls.key"))?;
        let roots = roots_from_pem(entry("ca.crt")?).map_err(within("ca.crt"))?;
        Ok(Self { chain, roots: Arc::new(roots) })
    }

    fn verify(&self, bus: bool, hostnames: &[String], now: UnixTime) -> Result<(), Defect> {
        self.chain.check_for_clients(now)?;
        if bus {
            self.chain.verify_as_server(&self.roots, now)?;
            self.chain.verify_as_client(&self.roots, now)?;
            hostnames.iter().try_for_each(|hostname| self.chain.verify_name(hostname))?;
        }
        Ok(())
    }

    /// A running node that would not connect with a new pod. Only slot owners count: a pod that
    /// never joined because it has another CA must stay replaceable.
    fn distrusting_pod<'a>(&self, observed: &'a Observed, now: UnixTime) -> Option<&'a str> {
        let own = self.chain.trust(&self.roots, now);
        let pod = observed.pods.iter().find(|pod| {
            let owner = pod.view.state().filter(|state| !state.slots.is_empty());
            owner.and_then(|state| state.trust.as_ref()).is_some_and(|its| own.conflicts_with(its))
        });
        pod.map(|pod| pod.name.as_str())
    }
}

/// Judges the Secret of `tls`, which is `None` when it does not exist. `observed` must already have
/// the nodes' answers.
pub(super) fn judge(
    secret: Option<&Result<Bundle, BundleError>>,
    key: &ClusterKey,
    (spec, tls): (&RedisClusterSpec, &Tls),
    observed: &Observed,
) -> CertificateFact {
    let name = tls.secret(&key.name);
    let unusable = |why: &str| CertificateFact::Unusable { why: format!("Secret {name}: {why}") };
    let bundle = match secret {
        None => return CertificateFact::Unusable { why: format!("Secret {name} does not exist") },
        Some(Err(why)) => return unusable(&why.to_string()),
        Some(Ok(bundle)) => bundle,
    };
    let now = UnixTime::since_unix_epoch(Duration::from_millis(observed.at_ms as u64) + CLOCK_SKEW);
    let verdict = bundle.verify(tls.bus, &hostnames(key, spec), now);
    let state = match verdict.and_then(|()| bundle.chain.describe()) {
        Ok(state) => state,
        Err(defect) => return unusable(&format!("tls.crt: {defect}")),
    };
    match tls.bus.then(|| bundle.distrusting_pod(observed, now)).flatten() {
        None => CertificateFact::Readable(state),
        Some(pod) => unusable(&format!(
            "a new pod and the running pod {pod} would not trust each other's CA; wait up to 10 \
             seconds if {pod} mounts this Secret, otherwise put both CAs into ca.crt of this \
             Secret and of the one it mounts"
        )),
    }
}

/// The hostnames that the pods of this spec announce.
fn hostnames(key: &ClusterKey, spec: &RedisClusterSpec) -> Vec<String> {
    // The spec has not been validated yet.
    const PODS_MAX: usize = 4096;
    let (service, domain) = (nodes_name(&key.name), spec.networking.domain());
    let ordinals = 0..=u16::from(spec.replicas_per_shard);
    let pods = (0..spec.shards)
        .flat_map(|shard| ordinals.clone().map(move |ordinal| pod_name(&key.name, shard, ordinal)));
    pods.take(PODS_MAX)
        .map(|pod| format!("{pod}.{service}.{}.svc.{domain}", key.namespace))
        .collect()
}

#[cfg(test)]
mod tests;
