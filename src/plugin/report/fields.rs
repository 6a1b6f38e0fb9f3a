//! The fields that a support bundle may have. Pure.
//!
//! Only the listed structures are entered. Their field names come from a schema, and their numbers
//! and booleans are kept. A string is withheld unless its field is listed, so a new field is safe.
//! In a map whose keys a user chooses, the keys must be listed too.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::LazyLock;

use holdfast_directives::{Kind, table};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value};

use super::messages::{self, WITHHELD};

const STRUCTURES: &str = "\
    arbiters archive auth autoscaling autoscalingPause backup binding bootstrap certificate \
    conditions configMap containerStatuses containers cutover dataLosses defaultUser destination \
    durability endpoints external failover files fleetUpdate gateway headlessService image import \
    importing indexing ingress initContainerStatuses initContainers involvedObject issuerRef \
    lastServed lastState livenessProbe loadBalancer lostNode metadata migrating migrations \
    monitoring networkPolicy networking oomKills openSlots operation outages ownerReferences \
    passwordSecretRef passwordSecretRefs peers persistence persistentVolumeClaim pod \
    podDisruptionBudget podMonitor podTemplate ports progress promotion readinessProbe rebalance \
    recent recovery redisUsers reimport replicas resources retention rotation running scaleIn \
    scheduling search secret secretRef securityContext sentinel series service shardStatus \
    sidecars slotSizes slots source spec spread standby startupProbe state status storage \
    terminated tls topologySpreadConstraints trust update users verification volume volumes voters \
    voting waiting windows";

/// Names, IDs, quantities and enumerations.
const IDENTIFIERS: &str = "\
    accessModes apiVersion arbiters bandwidthPerSecond boot bootId candidate cause claimName \
    clientAuth cluster clusterDomain clusterId credentialsSecret dataLossPolicy delay \
    deletionPolicy encryptionSecret endpointType failback finalizers fsync gitVersion health \
    hostname image imageID ipFamilies kind maxLagBytes maxMemory members mode name namespace \
    newerNodeImage noReplica node nodeId nodeImage nodeName nodesReady passwordSecret peerId \
    pendingRestart phase platform pod podUid policy previousImage primary primaryId primaryNodeId \
    priorityClassName protocol qosClass quorumLoss reason repository retention role secretName \
    serviceAccountName shardsReady size slotRanges stage state status storageClassName \
    syncedReplicas tag targetPort timeZone tlsStage topologyKey type uid version volumeName \
    volumeSize whenDeleted whenScaled whenUnsatisfiable witnesses zone";

const TIMES: &str = "\
    archivedUntil at completeUntil completedAt creationTimestamp deletionTimestamp eventTime \
    failedAt finishedAt firstCopyTime firstTimestamp from lastBackupTime lastObservedTime \
    lastScheduleTime lastTimestamp lastTransitionTime notAfter readySince since startTime \
    startedAt switchingSince targetTime time timestamp to until";

const MESSAGES: &str = "\
    certificateFault configFault diskFault error lastError message moveError passwordsFault \
    progress promotionRisk refusal rejected step usersFault";

/// A digest would let its reader test guesses. Only which of them are equal is kept.
const DIGESTS: &str = "\
    appliedRevision awaitedToken caDigest configRevision controller-revision-hash currentRevision \
    demotionToken holdfast.dev/revision issuers passwordDigest passwordsRevision promotionToken \
    revision serial sourceTerm sourceToken targetRevision term token trusted updateRevision \
    usersRevision";

const MAPS: &str = "annotations capacity labels limits matchLabels nodeSelector requests selector";

/// The entries of those maps.
const ENTRIES: &str = "\
    app.kubernetes.io/component app.kubernetes.io/name app.kubernetes.io/version cpu \
    ephemeral-storage helm.sh/chart holdfast.dev/chosen-primaries holdfast.dev/cluster \
    holdfast.dev/fenced-nodes holdfast.dev/hibernated holdfast.dev/role holdfast.dev/shard memory \
    storage topology.kubernetes.io/zone";

/// The modules that log what a client dictates: `redis.log` and `DEBUG LOG`.
const CLIENT_TARGETS: [&str; 2] = ["holdfast_node::lua", "holdfast_node::commands::debug"];

#[derive(Clone, Copy)]
enum Text {
    Identifier,
    Time,
    Address,
    Message,
    Digest,
}

static TEXTS: LazyLock<HashMap<&str, Text>> = LazyLock::new(|| {
    let lists = [
        (IDENTIFIERS, Text::Identifier),
        (ENTRIES, Text::Identifier),
        (TIMES, Text::Time),
        ("address clusterIP hostIP ip podIP", Text::Address),
        (MESSAGES, Text::Message),
        (DIGESTS, Text::Digest),
    ];
    lists.into_iter().flat_map(|(list, text)| list.split(' ').map(move |it| (it, text))).collect()
});

#[derive(Default)]
pub(super) struct Filter {
    /// What has been kept so far, and so may appear in a message.
    names: BTreeSet<String>,
    digests: HashMap<String, usize>,
}

impl Filter {
    /// A Kubernetes object, or a node's state.
    pub(super) fn object(&mut self, object: &Value) -> Value {
        self.structure("", object)
    }

    /// A line in JSON, or any other as a string.
    pub(super) fn log_line(&mut self, line: &Value) -> String {
        if let Some(text) = line.as_str() {
            return messages::filter(text, &self.names);
        }
        let time = line["timestamp"].as_str().and_then(|time| self.text("timestamp", time));
        let level = ["ERROR", "WARN", "INFO", "DEBUG"].into_iter().find(|it| line["level"] == *it);
        let mut kept = format!("{} {}", time.unwrap_or_default(), level.unwrap_or(WITHHELD));
        let target = line["target"].as_str().unwrap_or_default();
        if CLIENT_TARGETS.iter().any(|module| target.starts_with(module)) {
            return format!("{kept} {WITHHELD}");
        }
        let fields = line.get("fields").unwrap_or(line);
        for (field, label) in [("message", ""), ("pod", "pod="), ("error", "error=")] {
            if let Some(text) = fields[field].as_str() {
                kept += &format!(" {label}{}", messages::filter(text, &self.names));
            }
        }
        kept
    }

    fn structure(&mut self, name: &str, object: &Value) -> Value {
        let fields = object.as_object().into_iter().flatten();
        let fields = fields.filter(|(field, _)| *field != "managedFields");
        let kept = fields.map(|(field, value)| match (name, field.as_str()) {
            // Unlike `spec.config`, it is no map.
            ("status", "config") => (field, self.structure(field, value)),
            _ => (field, self.value(field, value)),
        });
        kept.collect()
    }

    fn value(&mut self, field: &str, value: &Value) -> Value {
        match value {
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
            Value::String(text) => self.text(field, text).as_deref().unwrap_or(WITHHELD).into(),
            Value::Array(items) => items.iter().map(|item| self.value(field, item)).collect(),
            Value::Object(_) if lists(STRUCTURES, field) => self.structure(field, value),
            Value::Object(map) if lists(MAPS, field) => entries(map, |key, value| {
                let is_revision = lists("controller-revision-hash holdfast.dev/revision", key);
                (is_revision || lists(ENTRIES, key)).then(|| self.value(key, value))
            }),
            Value::Object(map) if field == "config" => entries(map, directive),
            Value::Object(_) => WITHHELD.into(),
        }
    }

    fn text(&mut self, field: &str, text: &str) -> Option<String> {
        if text.is_empty() {
            return Some(String::new());
        }
        let is_valid = match TEXTS.get(field)? {
            Text::Message => return Some(messages::filter(text, &self.names)),
            Text::Time => return text.parse::<Timestamp>().ok().map(|time| format!("{time:.3}")),
            Text::Digest => {
                let next = self.digests.len() + 1;
                return Some(format!("#{}", self.digests.entry(text.to_owned()).or_insert(next)));
            }
            Text::Address => text.parse::<IpAddr>().is_ok(),
            // No credentials before a host, no query, and no prose.
            Text::Identifier => {
                let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,+%".contains(c);
                !text.contains("://") && text.split("@sha256:").all(|it| it.chars().all(is_plain))
            }
        };
        if is_valid && text.parse::<f64>().is_err() {
            self.names.insert(text.to_owned());
        }
        is_valid.then(|| text.to_owned())
    }
}

fn lists(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

/// The entries that `keep` knows, and the number of the others.
fn entries(map: &Map<String, Value>, mut keep: impl FnMut(&str, &Value) -> Option<Value>) -> Value {
    let mut kept: Map<_, _> =
        map.iter().filter_map(|(key, value)| Some((key.clone(), keep(key, value)?))).collect();
    if kept.len() < map.len() {
        kept.insert(WITHHELD.to_owned(), (map.len() - kept.len()).into());
    }
    kept.into()
}

/// A value of `spec.config` is kept if it is a valid number, size or choice of its directive.
fn directive(name: &str, value: &Value) -> Option<Value> {
    let kind = table::find(name)?.kind;
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let is_closed = matches!(
        kind,
        Kind::YesNo
            | Kind::Number { .. }
            | Kind::Bytes { .. }
            | Kind::BytesOrPercent
            | Kind::Word(_)
    );
    let is_valid = || value.is_boolean() || kind.parse(&[&text], &kind.default_value("")).is_ok();
    Some(if is_closed && is_valid() { value.clone() } else { WITHHELD.into() })
}
