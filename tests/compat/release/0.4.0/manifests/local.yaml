# The cluster and the user in the recorded directory of `holdfast local`.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: local
spec:
  shards: 1
  replicasPerShard: 0
  storage: {size: 1Gi}
  persistence: {mode: aof}
  auth:
    redisUsers: {enabled: true}
