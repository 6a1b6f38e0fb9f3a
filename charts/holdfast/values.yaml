image:
  # Image repository of the operator, without a tag.
  repository: holdfast/operator
  # Image tag. Defaults to the chart's `appVersion`.
  tag: ""
  # Image digest (`sha256:...`). Takes precedence over the tag.
  digest: ""
  # Image pull policy: `IfNotPresent`, `Always` or `Never`.
  pullPolicy: IfNotPresent

nodeImage:
  # Image repository for clusters that do not set `spec.image.repository`, without a tag.
  repository: holdfast/node
  # Image tag for clusters that do not set `spec.image.tag`. Defaults to the chart's `appVersion`.
  # Existing clusters keep their image until `kubectl holdfast restart` or a fleet update.
  tag: ""

# Memory limit of the nodes of new clusters that set none, as a Kubernetes quantity. Empty for no
# limit. A LimitRange with a default goes first. Existing clusters keep what they have.
defaultMemoryLimit: 1Gi

fleetUpdates:
  # Move clusters without their own `spec.image` to `nodeImage`, and stop at the first that does not
  # become Ready.
  enabled: false
  # Most clusters that are updated at the same time.
  maxConcurrent: 1
  # Cron expression for the start of each maintenance window. If empty, updates start at any time.
  window: ""
  # Length of each window.
  windowMinutes: 240
  # IANA time zone of the window.
  timeZone: UTC
  # How long an updated cluster must stay healthy before the next ones start.
  minReadySeconds: 60
  # Time after which the update of a cluster that is not healthy has failed.
  timeoutSeconds: 1800
  # Changes of the tag that are made although they are no upgrade by at most one minor version, as
  # `FROM:TO`, separated by commas.
  acceptChanges: ""

# Image pull Secrets for the operator, as `[{name: ...}]`.
imagePullSecrets: []

# Number of operator pods. One is elected leader and the others stand by.
replicas: 2

# Manage RedisClusters in all namespaces, using a ClusterRole.
clusterWide: false

# Existing namespaces in which to manage RedisClusters, using a Role in each. Defaults to the
# release namespace. Must be empty if `clusterWide` is true.
watchNamespaces: []

# Let the operator read Nodes and PersistentVolumes, using a ClusterRole: `true`, `false`, or `auto`
# to follow `clusterWide`. The operator can then confirm that a Kubernetes node is down, fail over
# when the primaries have no majority, and replace local volumes. Without it, those cases need manual
# intervention. Before Kubernetes 1.35 it is also required to spread primaries over zones.
nodeAccess: auto

# Leave user and group IDs to the platform, as OpenShift's `restricted-v2` requires: `true`,
# `false`, or `auto` to detect OpenShift. It applies to the chart's pods and to new clusters. Set it
# to `true` when you render the chart for OpenShift without access to the cluster.
openshift: auto

# Add RedisClusters to the built-in `view`, `edit` and `admin` roles, using ClusterRoles: `true`,
# `false`, or `auto` to follow `crds.install`.
userRoles: auto

certificates:
  # The ClusterIssuers that `spec.tls.issuerRef` may name. `*` allows all, and `[]` none. Write an
  # issuer of another API group as `KIND.GROUP/NAME`. A namespace's own Issuers are always allowed.
  allowedClusterIssuers: ["*"]
  # The names that `spec.tls.dnsNames`, `spec.tls.commonName` and `spec.networking.external.domain`
  # may add to a requested certificate. `*` allows all, `*.DOMAIN` those below a domain, and `[]`
  # only the cluster's own Services. `{namespace}` stands for the cluster's namespace.
  allowedNames: ["*"]

crds:
  # Install and upgrade the CustomResourceDefinition. Uninstalling the release never deletes it,
  # because that would delete all clusters.
  install: true

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Name of the ServiceAccount. Defaults to the release's full name. Required if `create` is false.
  name: ""
  # Annotations for the ServiceAccount.
  annotations: {}

leaderElection:
  # Seconds after the last renewal until another operator pod may take the Lease.
  leaseDurationSeconds: 15
  # Seconds without a successful renewal until the leader steps down. Must be less than
  # `leaseDurationSeconds`.
  renewDeadlineSeconds: 10
  # Seconds between attempts to renew or acquire the Lease. Must be less than
  # `renewDeadlineSeconds`.
  retryPeriodSeconds: 2

logging:
  # Log level: `error`, `warn`, `info`, `debug`, `trace`, or a per-target filter such as
  # `holdfast=debug,info`.
  level: info
  # Log format: `json` or `text`.
  format: json

# Extra arguments for `holdfast run`.
extraArgs: []

# CPU and memory of the operator. It needs about 200 MiB for 250 shards, and 550 MiB for 500.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    cpu: "2"
    memory: 256Mi

podDisruptionBudget:
  # Create a PodDisruptionBudget for the operator. Ignored with fewer than 2 `replicas`.
  enabled: true

networkPolicy:
  # Create a NetworkPolicy that limits the operator's ingress to its metrics port and the
  # tunnels of service meshes. Egress is not restricted.
  enabled: true

metrics:
  # Create a Service for the operator's `/metrics` endpoint.
  service: true
  serviceMonitor:
    # Create a Prometheus Operator ServiceMonitor for the operator. Requires `metrics.service`.
    enabled: false
    # Scrape interval for the operator.
    interval: 30s
    # Labels for the ServiceMonitor, so that a Prometheus selects it.
    labels: {}
  podMonitor:
    # Create a Prometheus Operator PodMonitor for the nodes of all clusters.
    enabled: false
    # Scrape interval for the nodes.
    interval: 15s
    # The `job` label of the nodes' metrics. redis_exporter's alert mixin selects `redis`. Empty
    # uses the PodMonitor's namespace and name.
    job: ""
    # Labels for the PodMonitor, so that a Prometheus selects it.
    labels: {}
  alerts:
    # Create a PrometheusRule with the alerts in `files/alerts.yaml`.
    enabled: false
    # Labels for the PrometheusRule, so that a Prometheus selects it.
    labels: {}
  dashboard:
    # Create a ConfigMap with the dashboard for Grafana's sidecar.
    enabled: false
    # Labels for the ConfigMap, so that the sidecar finds it.
    labels:
      grafana_dashboard: "1"

# Extra labels for the operator's pods.
podLabels: {}

# Extra annotations for the operator's pods.
podAnnotations: {}

# Node selector for the operator's pods.
nodeSelector: {}

# Tolerations for the operator's pods.
tolerations: []

# Affinity for the operator's pods. Defaults to preferring different Kubernetes nodes.
affinity: {}

# PriorityClass of the operator's pods.
priorityClassName: ""

# Replaces the chart name in object names and labels.
nameOverride: ""

# Replaces the whole base name of the chart's objects.
fullnameOverride: ""
