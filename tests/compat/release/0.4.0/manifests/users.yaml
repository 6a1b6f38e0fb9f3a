# A cluster that lets teams add their own users, and one such user.
# Its application reads the Secret orders-redis-user.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: shared
spec:
  shards: 1
  auth:
    redisUsers:
      enabled: true
      keys: ["shop:*"]
