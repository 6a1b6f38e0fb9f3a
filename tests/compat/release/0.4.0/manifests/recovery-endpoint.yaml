# A restore of the newest state from an S3-compatible service.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: recovery-endpoint
spec:
  shards: 1
  bootstrap:
    recovery:
      source: {url: "s3://bucket/path", endpoint: "https://s3.example"}
