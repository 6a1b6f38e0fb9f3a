# One plain Redis server with two replicas, for applications that find their primary through
# Sentinel. They ask jobs-sentinel:26379 for the master name mymaster.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: jobs
spec:
  mode: Standalone
  shards: 1
  replicasPerShard: 2
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage:
    size: 1Gi
  persistence:
    mode: aof
  sentinel:
    enabled: true
    masterName: mymaster
