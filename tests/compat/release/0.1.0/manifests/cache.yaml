# Three shards with a replica each, in memory only: the smallest manifest for everyday use.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: cache
spec:
  shards: 3
