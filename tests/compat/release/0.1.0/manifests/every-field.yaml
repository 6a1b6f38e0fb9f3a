# Every field, except those in every-other-field.yaml, which exclude some of these.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: every-field
  annotations: {holdfast.dev/restart: "2026-01-01T00:00:00Z"}
spec:
  shards: 4
  replicasPerShard: 2
  paused: false
  deletionPolicy: Protect
  dataLossPolicy: Block
  image:
    repository: registry.example/holdfast/node
    tag: pinned
    pullPolicy: Always
    pullSecrets: [registry]
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {cpu: 2, memory: 2Gi}
  maxMemory: 60%
  config: {maxmemory-policy: allkeys-lru, timeout: 300, tcp-backlog: 1024}
  storage:
    size: 10Gi
    storageClassName: fast
    retention: {whenDeleted: Delete, whenScaled: Retain}
  persistence: {mode: aof, fsync: always}
  auth:
    defaultUser:
      disabled: false
      secretRef: {name: passwords, key: default}
    users:
      - name: app
        rules: "~app:* +@read +@write"
        passwordSecretRefs: [{name: passwords, key: app}, {name: next-password}]
  tls: {secretName: certificate, bus: true, clientAuth: Required, plaintextPort: true}
  networking:
    clusterDomain: cluster.example
    endpointType: hostname
    ipFamilies: [IPv4]
    external:
      type: LoadBalancer
      domain: redis.example
      annotations: {example.com/internal: "true"}
    networkPolicy:
      enabled: true
      clients:
        - podSelector: {matchLabels: {app: shop}}
          namespaceSelector: {matchExpressions: [{key: team, operator: In, values: [shop]}]}
        - ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/28]}
  monitoring:
    podMonitor: {enabled: true, labels: {release: prometheus}}
  podDisruptionBudget: {enabled: false}
  podTemplate:
    labels: {team: shop}
    annotations: {example.com/owner: shop}
    sidecars:
      - name: backup
        image: registry.example/backup:1
        command: [/backup]
        args: [--every, 1h]
        env: {TARGET: bucket}
        readsData: true
        resources:
          requests: {cpu: 10m}
          limits: {memory: 64Mi}
  scheduling:
    spread: {node: Required, zone: Required}
    nodeSelector: {pool: redis}
    priorityClassName: high
    tolerations: [{key: pool, operator: Equal, value: redis, effect: NoExecute, tolerationSeconds: 30}]
    topologySpreadConstraints: [{maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: In, values: [ssd]}]}]
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: rack, labelSelector: {matchLabels: {app: batch}}}
  failover: {failback: Never, nodeTimeoutMs: 8000, quorumLoss: Manual}
  rebalance: {policy: Manual, tolerancePercent: 5, maxConcurrent: 4, bandwidthPerSecond: 20M}
  scaleIn: {maxStep: 2}
  update: {primary: Supervised, noReplica: Proceed, maxLagBytes: 4Mi, maxParallelShards: 2}
