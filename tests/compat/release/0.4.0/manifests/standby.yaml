# A primary and its standby, each prepared to follow the other. In production they run in two
# regions, with `networking.external` addresses. To rehearse: holdfast local crds/samples/standby.yaml
#
#   kubectl holdfast promote west --from east    # switchover; east then follows west
#   kubectl holdfast promote east --force        # as if west were lost
#   kubectl patch rediscluster west --type merge -p '{"spec":{"standby":{"enabled":true,"promotionToken":null}}}'
#   kubectl holdfast accept-data-loss west       # only if west has writes that east never got
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: east
spec:
  shards: 3
  standby:
    enabled: false
    source:
      address: west:6379
      passwordSecretRef: {name: west-default-user}
