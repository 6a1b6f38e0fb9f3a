# Three shards behind one address, for clients without cluster support. Their connections stay open
# through failovers, updates and scaling. Applications use gateway-uri of the Secret shop-connection.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: shop
spec:
  shards: 3
  replicasPerShard: 1
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  gateway:
    replicas: 2
