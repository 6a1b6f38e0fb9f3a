# Keys on volumes: every write is in the append-only file within a second, and the volumes
# outlive the object.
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
