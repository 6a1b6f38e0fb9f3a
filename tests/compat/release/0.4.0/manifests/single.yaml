# One shard with one replica. Three arbiters hold its elections.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: single
spec:
  shards: 1
  replicasPerShard: 1
