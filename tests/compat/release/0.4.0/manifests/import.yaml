# Follows a live Redis or Valkey until `kubectl holdfast cutover imported`.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: imported
spec:
  shards: 3
  bootstrap:
    import:
      address: redis.legacy.svc:6379
      passwordSecretRef: {name: legacy-redis}
