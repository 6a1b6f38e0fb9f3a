# A starting point for production: storage, memory limits, anti-affinity and restricted client access.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: production
spec:
  shards: 3
  resources:
    requests: {cpu: 100m, memory: 1Gi}
    limits: {cpu: "2", memory: 1Gi}
  maxMemory: auto
  storage: {size: 4Gi}
  persistence: {mode: aof, fsync: everysec}
  scheduling:
    spread: {node: Required}
  networking:
    networkPolicy:
      clients: [{podSelector: {matchLabels: {app: shop}}}]
  rebalance: {bandwidthPerSecond: 50Mi}
  scaleIn: {maxStep: 1}
