# A standby of a live cluster that is being promoted. With standby-archive.yaml, it has every field
# that spec.standby accepts.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: standby-live
spec:
  shards: 1
  standby:
    enabled: false
    promotionToken: c0ffee.1
    forcePromotion: true
    forcePromotionTerm: c0ffee
    acceptDataLoss: c0ffee
    source:
      address: sentinel.example:26379
      sentinel: {name: mymaster, passwordSecretRef: {name: sentinel, key: password}}
      username: follower
      passwordSecretRef: {name: source, key: password}
      tls: {secretName: source-tls, serverName: source.example}
      scanOnly: false
      once: false
    archive:
      source: {claimName: archive}
    pod:
      serviceAccountName: follower
      labels: {team: shop}
      annotations: {note: text}
      resources: {requests: {cpu: 100m}, limits: {memory: 1Gi}}
