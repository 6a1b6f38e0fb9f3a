# One shard with one replica. A single primary cannot hold an election, so the operator fails over.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: single
spec:
  shards: 1
  replicasPerShard: 1
