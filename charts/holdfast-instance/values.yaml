# Whether to create anything. A parent chart can use it as its condition.
enabled: true
# The name of the RedisCluster. Defaults to RELEASE, or in a subchart to RELEASE-ALIAS.
name: ""
# Labels of the RedisCluster and the RedisUsers.
labels: {}
# Annotations of the RedisCluster.
annotations: {}
# Keeps the running cluster's spec.shards in an upgrade.
autoscaled: false
# The spec of the RedisCluster: see `kubectl explain rediscluster.spec`. null removes a default.
spec:
  mode: Standalone
  shards: 1
  resources:
    limits: {memory: 256Mi}
  storage: {size: 1Gi}
  persistence: {mode: aof}
# By user name, the spec of a RedisUser without `cluster`. Needs spec.auth.redisUsers.enabled.
users: {}
