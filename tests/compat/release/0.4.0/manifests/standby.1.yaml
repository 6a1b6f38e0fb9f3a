apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: west
spec:
  shards: 3
  standby:
    source:
      address: east:6379
      passwordSecretRef: {name: east-default-user}
