# A persistent cluster. The append-only file is synced to disk every second, and the volumes are
# kept when the RedisCluster is deleted. A failover can lose the latest writes: see sync.yaml.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: persistent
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
