# The operator's own image.
image:
  # Where the image lies, without a tag.
  repository: holdfast/operator
  # Tag of the image; empty: the chart's appVersion.
  tag: ""
  # A digest (sha256:...) wins over the tag; empty: the tag decides.
  digest: ""
  # IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# The image that clusters run when their own spec.image names none.
nodeImage:
  # Where the image lies, without a tag.
  repository: holdfast/node
  # Tag of the image; empty: the chart's appVersion.
  tag: ""

# Secrets with registry credentials for the operator's image, as [{name: ...}].
imagePullSecrets: []

# Number of operator pods. One leads by a Lease, the others stand by.
replicas: 2

# Whether the RedisClusters of all namespaces are kept, by one ClusterRole.
clusterWide: false

# Namespaces whose RedisClusters are kept, with a Role in each. Empty: the release's own namespace.
# They must exist. Must be empty where clusterWide is true.
watchNamespaces: []

# Whether the operator may read Node objects. With it the operator can prove that a
# machine is dead and may then take over from a majority that is gone; without it such a cluster
# waits for a person. Before Kubernetes 1.35 only Node objects tell the zones over which primaries
# are spread. It takes a ClusterRole. true, false, or auto: where clusterWide is true.
nodeAccess: auto

crds:
  # Whether the chart installs and upgrades the CustomResourceDefinition. It is never deleted with
  # the release, since all clusters would go with it.
  install: true

serviceAccount:
  # Whether the chart makes the ServiceAccount.
  create: true
  # Its name; empty: the release's full name.
  name: ""
  # Annotations of the ServiceAccount.
  annotations: {}

leaderElection:
  # Seconds without a renewal after which another operator pod may lead.
  leaseDurationSeconds: 15
  # Seconds without a success after which the leader stops by itself; below leaseDurationSeconds.
  renewDeadlineSeconds: 10
  # Seconds between two renewals, and between two looks of those that stand by.
  retryPeriodSeconds: 2

logging:
  # A filter of the tracing crate: error, warn, info, debug, trace, or per target.
  level: info
  # json or text.
  format: json

# Further arguments of `holdfast run`.
extraArgs: []

# What the operator asks for and may use. A cluster of 250 shards takes it some 200 MiB.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    cpu: "2"
    memory: 256Mi

podDisruptionBudget:
  # Keeps one operator pod while nodes are drained. Needs two replicas or more.
  enabled: true

networkPolicy:
  # Lets traffic to the operator reach only its metrics port. What it sends is not limited.
  enabled: true

metrics:
  # Whether the chart makes a Service for the port of /metrics.
  service: true
  serviceMonitor:
    # Whether the chart makes a ServiceMonitor of the Prometheus operator.
    enabled: false
    # Seconds between two scrapes, with the unit.
    interval: 30s
    # Labels that a Prometheus may select the ServiceMonitor by.
    labels: {}
  podMonitor:
    # Whether the chart makes a PodMonitor for the nodes of all clusters.
    enabled: false
    # Seconds between two scrapes, with the unit.
    interval: 15s
    # Labels that a Prometheus may select the PodMonitor by.
    labels: {}
  alerts:
    # Whether the chart makes a PrometheusRule from files/alerts.yaml.
    enabled: false
    # Labels that a Prometheus may select the PrometheusRule by.
    labels: {}
  dashboard:
    # Whether the chart makes a ConfigMap with the dashboard, for Grafana's sidecar.
    enabled: false
    # Labels by which the sidecar finds it.
    labels:
      grafana_dashboard: "1"

# Labels and annotations of the operator's pods.
podLabels: {}
podAnnotations: {}

# Where the operator's pods may run.
nodeSelector: {}
tolerations: []
affinity: {}

# Priority class of the operator's pods; empty: the default one.
priorityClassName: ""

# Names that differ from the chart's.
nameOverride: ""
fullnameOverride: ""
