annotations: {}
autoscaled: false
enabled: true
labels: {}
name: ''
spec:
  mode: Standalone
  persistence:
    mode: aof
  resources:
    limits:
      memory: 256Mi
  shards: 1
  storage:
    size: 1Gi
users: {}
