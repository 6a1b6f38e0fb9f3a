# A delayed standby of an archive.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: standby-archive
spec:
  shards: 1
  standby:
    archive:
      source:
        url: s3://bucket/path
        endpoint: https://s3.example
        region: eu-west-1
        credentialsSecret: s3
        encryptionSecret: backup-key
      cluster: orders.shop
      delay: 1h
