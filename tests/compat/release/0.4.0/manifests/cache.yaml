# An in-memory cache: three shards with one replica each.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: cache
spec:
  shards: 3
