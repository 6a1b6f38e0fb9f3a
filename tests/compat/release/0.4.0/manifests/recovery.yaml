# The cluster of backup.yaml as it was before a given second, in five shards.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: orders-restored
spec:
  shards: 5
  bootstrap:
    recovery:
      source:
        url: s3://example-backups/redis
        region: eu-west-1
        credentialsSecret: s3
        encryptionSecret: backup-key
      cluster: orders
      targetTime: "2026-05-01T12:30:00Z"
