# One shard with a replica: the operator promotes, since one primary cannot hold an election.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: single
spec:
  shards: 1
  replicasPerShard: 1
