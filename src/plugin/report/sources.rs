//! Reads the parts of a support bundle, each within limits of time and size.
//!
//! Objects are read as plain JSON, so that one which the operator cannot parse is still reported.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Bytes;
use k8s_openapi::api::core::v1::Pod;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::Report;
use super::bundle::{Bundle, Gap, SECTION_BYTES_MAX};
use crate::api::LABEL_CLUSTER;
use crate::plugin::connection::QueryError;
use crate::plugin::{PluginError, Session, control_port, figures};

const CORE: &str = "api/v1";
const HOLDFAST: &str = "apis/holdfast.dev/v1alpha1";

/// Besides pods. Secrets and ConfigMaps are never among them.
const KINDS: [(&str, &str); 9] = [
    (HOLDFAST, "redisclusters"),
    (HOLDFAST, "redisbackups"),
    (HOLDFAST, "redisusers"),
    ("apis/apps/v1", "statefulsets"),
    ("apis/apps/v1", "deployments"),
    ("apis/policy/v1", "poddisruptionbudgets"),
    ("apis/networking.k8s.io/v1", "networkpolicies"),
    (CORE, "services"),
    (CORE, "persistentvolumeclaims"),
];

/// The logs of other containers are not read.
const CONTAINERS: [&str; 4] = ["node", "gateway", "agent", "operator"];

const LOG_BYTES_MAX: usize = 4 << 20;
const PODS_AT_ONCE: usize = 8;

pub(super) async fn collect(session: &Session, report: &Report) -> Bundle {
    let total = Duration::from_secs(report.timeout.unsigned_abs());
    // Silent requests of one stage leave time for the later ones.
    let (deadline, request_timeout) = (Instant::now() + total, total / 5);
    let reader = Reader { session, report, deadline, request_timeout, bundle: RefCell::default() };
    let (pods, operators) = tokio::join!(reader.objects(), reader.operators());
    // First, so that the logs keep the IDs of the nodes.
    reader.states(&pods).await;
    let logs = stream::iter(operators.iter().chain(&pods));
    logs.for_each_concurrent(PODS_AT_ONCE, |pod| reader.logs(pod)).await;
    reader.bundle.into_inner()
}

struct Reader<'a> {
    session: &'a Session,
    report: &'a Report,
    deadline: Instant,
    request_timeout: Duration,
    bundle: RefCell<Bundle>,
}

impl Reader<'_> {
    /// Adds the cluster's objects and their events. Returns its pods, the unready ones first.
    async fn objects(&self) -> Vec<Value> {
        let (cluster, namespace) = (self.report.name.as_str(), &self.session.namespace);
        let list = async |(group, kind): (&str, &'static str)| {
            let (query, is_selected) = match kind {
                "redisclusters" => (format!("fieldSelector=metadata.name%3D{cluster}"), true),
                _ if group == HOLDFAST => (String::new(), false),
                _ => (format!("labelSelector={LABEL_CLUSTER}%3D{cluster}"), true),
            };
            let url = format!("/{group}/namespaces/{namespace}/{kind}?{query}");
            let found =
                self.list(kind, &url, &|it| is_selected || it["spec"]["cluster"] == cluster).await;
            if matches!(kind, "redisclusters" | "pods") && found.as_ref().is_some_and(Vec::is_empty)
            {
                self.miss(kind, Gap::NotFound);
            }
            (kind, found.unwrap_or_default())
        };
        let (lists, mut pods) = tokio::join!(join_all(KINDS.map(&list)), list((CORE, "pods")));
        let is_ready = |it: &Value| it["type"] == "Ready" && it["status"] == "True";
        pods.1.sort_by_key(|pod| items(&pod["status"]["conditions"]).iter().any(is_ready));
        let all = lists.iter().chain([&pods]);
        let all = all.flat_map(|(kind, objects)| objects.iter().map(move |it| (kind, it)));
        all.clone().for_each(|(_, object)| self.bundle.borrow_mut().learn(object));
        let mut names = BTreeSet::from([cluster]);
        for (kind, object) in all {
            self.bundle.borrow_mut().add("objects", &format!("{kind}/{}", name(object)), object);
            names.insert(name(object));
        }
        let is_own = |event: &Value| {
            let about = text(&event["involvedObject"]["name"]);
            // A deleted pod or a ReplicaSet is named after its owner.
            let owner = about.rsplit_once('-').map(|it| it.0).filter(|it| *it != cluster);
            names.contains(about) || owner.is_some_and(|owner| names.contains(owner))
        };
        let url = format!("/{CORE}/namespaces/{namespace}/events?");
        for event in self.list("events", &url, &is_own).await.unwrap_or_default() {
            self.bundle.borrow_mut().add("events", name(&event), &event);
        }
        pods.1
    }

    /// Adds the version of Kubernetes and the operator's pods, which it returns.
    async fn operators(&self) -> Vec<Value> {
        match self.json("/version").await {
            Ok(version) => self.bundle.borrow_mut().add("platform", "kubernetes", &version),
            Err(gap) => self.miss("the version of Kubernetes", gap),
        }
        let (part, namespace) = ("the operator's pods and logs", &self.report.operator_namespace);
        let query = "labelSelector=app.kubernetes.io/component%3Doperator";
        let url = format!("/{CORE}/namespaces/{namespace}/pods?{query}");
        let is_own =
            |pod: &Value| text(&pod["metadata"]["labels"]["helm.sh/chart"]).contains("holdfast");
        let Some(pods) = self.list(part, &url, &is_own).await else { return Vec::new() };
        if pods.is_empty() {
            self.miss(part, Gap::NoOperator);
        }
        pods.iter().for_each(|pod| self.bundle.borrow_mut().add("platform", name(pod), pod));
        pods
    }

    async fn states(&self, pods: &[Value]) {
        let connector = control_port::connector(self.session, &self.report.name);
        let connector = match self.in_time(async { Ok(connector.await?) }).await {
            Ok(connector) => connector,
            Err(gap) => return self.miss("the internal Secret and so the nodes' states", gap),
        };
        let add = async |pod: &Value| {
            let state = self.in_time(async {
                // Many silent nodes must not take the time of their logs.
                if Instant::now() + 2 * self.request_timeout > self.deadline {
                    return Err(Gap::Deadline);
                }
                let pod: Pod = serde_json::from_value(pod.clone()).or(Err(Gap::Unreadable))?;
                figures::query(self.session, &connector, &pod).await.map_err(|error| match error {
                    QueryError::NoAddress => Gap::NotStarted,
                    QueryError::ForwardStart(_) | QueryError::ForwardFailed(_) => Gap::Forward,
                    _ => Gap::Unreadable,
                })
            });
            match state.await {
                Ok(state) => self.bundle.borrow_mut().add("nodes", name(pod), &json!(state)),
                Err(gap) => self.miss(&format!("nodes/{}", name(pod)), gap),
            }
        };
        let nodes = pods.iter().filter(|pod| container(pod) == Some("node"));
        stream::iter(nodes).for_each_concurrent(PODS_AT_ONCE, &add).await;
    }

    async fn logs(&self, pod: &Value) {
        let Some(container) = container(pod) else { return };
        let statuses = items(&pod["status"]["containerStatuses"]);
        let has_restarted =
            statuses.iter().any(|it| it["name"] == container && it["restartCount"] != 0);
        let (namespace, pod) = (text(&pod["metadata"]["namespace"]), name(pod));
        // The operator's log is about other clusters too.
        let is_own = |line: &Value| {
            line.get("cluster").is_none_or(|it| *it == self.report.name)
                && line.get("namespace").is_none_or(|it| *it == self.session.namespace)
        };
        for is_previous in [false].into_iter().chain(has_restarted.then_some(true)) {
            let entry = format!("{pod}{}", if is_previous { "/previous" } else { "" });
            let url = format!(
                "/{CORE}/namespaces/{namespace}/pods/{pod}/log?container={container}\
                 &previous={is_previous}&tailLines={}&limitBytes={LOG_BYTES_MAX}",
                self.report.tail
            );
            match self.get(&url).await {
                Ok(log) => {
                    if log.len() >= LOG_BYTES_MAX {
                        self.miss(&format!("the end of logs/{entry}"), Gap::Size);
                    }
                    let log = String::from_utf8_lossy(log.get(..LOG_BYTES_MAX).unwrap_or(&log));
                    let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| json!(line));
                    self.bundle.borrow_mut().add_log(&entry, log.lines().map(parse).filter(is_own));
                }
                Err(Gap::Status(400)) => self.miss(&format!("logs/{entry}"), Gap::NotStarted),
                Err(gap) => self.miss(&format!("logs/{entry}"), gap),
            }
        }
    }

    /// The items that `keep` selects. After a failure, those read until then, if there are any.
    async fn list(
        &self,
        part: &str,
        url: &str,
        keep: &dyn Fn(&Value) -> bool,
    ) -> Option<Vec<Value>> {
        let (mut found, mut bytes, mut next) = (Vec::new(), 0, String::new());
        let gap = loop {
            let page = match self.json(&format!("{url}&limit=250&continue={next}")).await {
                Ok(page) => page,
                Err(gap) => break gap,
            };
            for item in items(&page["items"]).iter().filter(|item| keep(item)) {
                bytes += item.to_string().len();
                found.push(item.clone());
            }
            let token = text(&page["metadata"]["continue"]);
            if token.is_empty() {
                return Some(found);
            } else if bytes > SECTION_BYTES_MAX {
                break Gap::Size;
            }
            next = utf8_percent_encode(token, NON_ALPHANUMERIC).to_string();
        };
        self.miss(&format!("{}{part}", if found.is_empty() { "" } else { "further " }), gap);
        (!found.is_empty()).then_some(found)
    }

    async fn json(&self, url: &str) -> Result<Value, Gap> {
        serde_json::from_slice(&self.get(url).await?).or(Err(Gap::Unreadable))
    }

    async fn get(&self, url: &str) -> Result<Bytes, Gap> {
        let request = hyper::Request::get(url).body(Vec::new().into()).or(Err(Gap::Unreadable))?;
        let read = async {
            let reply = self.session.client.send(request).await.or(Err(Gap::Unreadable))?;
            if !reply.status().is_success() {
                return Err(of_status(reply.status().as_u16()));
            }
            match Limited::new(reply.into_body(), SECTION_BYTES_MAX).collect().await {
                Ok(body) => Ok(body.to_bytes()),
                Err(error) if error.is::<LengthLimitError>() => Err(Gap::Size),
                Err(_) => Err(Gap::Unreadable),
            }
        };
        self.in_time(Box::pin(read)).await
    }

    async fn in_time<T>(&self, read: impl Future<Output = Result<T, Gap>>) -> Result<T, Gap> {
        let now = Instant::now();
        if now >= self.deadline {
            return Err(Gap::Deadline);
        }
        let end = (now + self.request_timeout, Gap::Silent).min((self.deadline, Gap::Deadline));
        timeout_at(end.0, read).await.unwrap_or(Err(end.1))
    }

    fn miss(&self, part: &str, gap: Gap) {
        self.bundle.borrow_mut().miss(part.to_owned(), gap);
    }
}

impl From<PluginError> for Gap {
    fn from(error: PluginError) -> Self {
        let PluginError::Api { source, .. } = error else { return Self::Unreadable };
        if let kube::Error::Api(status) = *source {
            of_status(status.code)
        } else {
            Self::Unreadable
        }
    }
}

fn of_status(code: u16) -> Gap {
    match code {
        403 => Gap::Forbidden,
        404 => Gap::NotFound,
        _ => Gap::Status(code),
    }
}

/// Holdfast's own container of a pod.
fn container(pod: &Value) -> Option<&str> {
    let mut names = items(&pod["spec"]["containers"]).iter().map(|it| text(&it["name"]));
    names.find(|name| CONTAINERS.contains(name))
}

fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
