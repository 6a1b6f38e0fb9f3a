# An import from a volume, and a password in a file.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: files-on-volume
spec:
  shards: 1
  auth:
    defaultUser: {passwordFile: /vault/default}
  bootstrap:
    import:
      files: {paths: [a.rdb, b.rdb], source: {claimName: dumps}}
