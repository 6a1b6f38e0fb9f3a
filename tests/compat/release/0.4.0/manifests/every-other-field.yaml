# The fields and values that every-field.yaml cannot have.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: every-other-field
spec:
  shards: 3
  replicasPerShard: 0
  dataLossPolicy: ReassignEmpty
  image:
    digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    pullPolicy: Never
  resources:
    limits: {memory: 1Gi}
  storage: {size: 2147483648}
  persistence: {mode: snapshot}
  auth:
    defaultUser: {generate: true}
  tls:
    issuerRef: {name: issuer, kind: ClusterIssuer, group: cert-manager.io}
    clientAuth: None
    commonName: redis.example
    dnsNames: [redis.example]
    duration: 720h
    renewBefore: 240h
  podTemplate: {userIds: Platform}
  backup:
    destination: {claimName: backups}
  bootstrap:
    recovery: {source: {claimName: old-backups}, backup: nightly}
  networking:
    ipFamilies: [IPv6, IPv4]
    external: {type: NodePort}
    networkPolicy: {enabled: false}
