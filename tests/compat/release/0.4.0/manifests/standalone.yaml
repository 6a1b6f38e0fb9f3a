# One plain Redis server with a replica and automatic failover, for clients without cluster support.
# Applications find the address and the password in the Secret standalone-connection.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: standalone
spec:
  mode: Standalone
  shards: 1
  replicasPerShard: 1
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage:
    size: 1Gi
  persistence:
    mode: aof
