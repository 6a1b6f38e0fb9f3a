# A cluster in which no failover loses an acknowledged write. A write is acknowledged once every
# in-sync copy has it on disk. Sync implies the append-only file; naming it here keeps it, and
# avoids a rolling restart, if you later switch to Async.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: sync
spec:
  shards: 3
  replicasPerShard: 1
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}
  storage:
    size: 1Gi
  persistence: {mode: aof}
  durability: {mode: Sync}
