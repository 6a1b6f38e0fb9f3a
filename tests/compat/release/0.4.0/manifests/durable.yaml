# This is not durable mode: sync.yaml is. It is persistent.yaml under another name, kept for
# scripts that apply it. Start from one of those two.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: durable
spec:
  shards: 3
  replicasPerShard: 1
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}
  maxMemory: auto
  storage:
    size: 1Gi
    retention: {whenDeleted: Retain, whenScaled: Delete}
  persistence: {mode: aof, fsync: everysec}
