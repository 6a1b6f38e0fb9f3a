# The fields that need standalone mode.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: same-zone-reads
spec:
  mode: Standalone
  shards: 1
  networking: {preferSameZoneReads: true}
