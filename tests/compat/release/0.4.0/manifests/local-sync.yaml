# The cluster in the recorded directory of durable mode.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: local
spec:
  shards: 1
  replicasPerShard: 1
  storage: {size: 1Gi}
  durability: {mode: Sync}
