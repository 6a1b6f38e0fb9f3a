# An import from a bucket, and a standalone server without a password.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: files-in-bucket
spec:
  shards: 1
  mode: Standalone
  databases: 4
  auth:
    defaultUser: {noPassword: true}
  bootstrap:
    import:
      files:
        paths: [dump.rdb]
        source:
          url: s3://bucket
          endpoint: https://s3.example
          region: eu
          credentialsSecret: s3
          encryptionSecret: backup-key
