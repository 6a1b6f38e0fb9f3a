affinity: {}
certificates:
  allowedClusterIssuers:
  - '*'
  allowedNames:
  - '*'
clusterWide: false
crds:
  install: true
extraArgs: []
fleetUpdates:
  acceptChanges: ''
  enabled: false
  maxConcurrent: 1
  minReadySeconds: 60
  timeZone: UTC
  timeoutSeconds: 1800
  window: ''
  windowMinutes: 240
fullnameOverride: ''
image:
  digest: ''
  pullPolicy: IfNotPresent
  repository: holdfast/operator
  tag: ''
imagePullSecrets: []
leaderElection:
  leaseDurationSeconds: 15
  renewDeadlineSeconds: 10
  retryPeriodSeconds: 2
logging:
  format: json
  level: info
metrics:
  alerts:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: '1'
  podMonitor:
    enabled: false
    interval: 15s
    job: ''
    labels: {}
  service: true
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
nameOverride: ''
networkPolicy:
  enabled: true
nodeAccess: auto
nodeImage:
  repository: holdfast/node
  tag: ''
nodeSelector: {}
openshift: auto
podAnnotations: {}
podDisruptionBudget:
  enabled: true
podLabels: {}
priorityClassName: ''
replicas: 2
resources:
  limits:
    cpu: '2'
    memory: 256Mi
  requests:
    cpu: 50m
    memory: 64Mi
serviceAccount:
  annotations: {}
  create: true
  name: ''
tolerations: []
userRoles: auto
watchNamespaces: []
