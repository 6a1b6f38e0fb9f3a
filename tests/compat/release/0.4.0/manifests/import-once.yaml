# A single copy of a service that offers no replication, behind a gateway with its defaults.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: import-once
spec:
  shards: 3
  databases: 16
  gateway: {}
  bootstrap:
    import: {address: "redis.example:6379", once: true}
