# Every field, except those in the other manifests, which exclude some of these.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: every-field
  annotations: {holdfast.dev/restart: "2026-01-01T00:00:00Z"}
spec:
  shards: 4
  replicasPerShard: 2
  paused: false
  hibernate: false
  durability: {mode: Sync, minCopies: 2}
  arbiters:
    enabled: true
    resources: {requests: {cpu: 20m}, limits: {memory: 1Gi}}
  gateway:
    replicas: 3
    requestTimeoutSeconds: 30
    splitTransactions: true
    closeOnFailure: true
    drainSeconds: 20
    idleTimeoutSeconds: 600
    maxClients: 5000
    resources: {requests: {cpu: 20m}, limits: {memory: 1Gi}}
    service: {type: NodePort, labels: {team: shop}, annotations: {example.com/owner: shop}}
  statefulSet: {labels: {team: shop}, annotations: {example.com/owner: shop}}
  backup:
    destination: {url: "s3://bucket/path", endpoint: "https://s3.example", encryptionSecret: key}
    schedule: "0 3 * * *"
    timeZone: Europe/Berlin
    pod:
      labels: {job: agent}
      annotations: {example.com/job: agent}
      resources: {requests: {cpu: 20m}, limits: {memory: 1Gi}}
      serviceAccountName: agent
  bootstrap:
    import:
      address: sentinel.example:26379
      username: reader
      passwordSecretRef: {name: source, key: reader}
      scanOnly: true
      sentinel: {name: mymaster, passwordSecretRef: {name: source, key: sentinel}}
      tls: {secretName: source-ca, serverName: redis.example}
    pod:
      labels: {job: agent}
      annotations: {example.com/job: agent}
      resources: {requests: {cpu: 20m}, limits: {memory: 1Gi}}
      serviceAccountName: agent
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
    labels: {team: shop}
    annotations: {example.com/owner: shop}
    storageClassName: fast
    retention: {whenDeleted: Delete, whenScaled: Retain}
  persistence: {mode: aof, fsync: always}
  auth:
    passwordGraceSeconds: 120
    redisUsers: {enabled: true, deniedCommands: [keys], keys: ["a:*"], channels: ["a:*"]}
    defaultUser:
      disabled: false
      secretRef: {name: passwords, key: default}
    users:
      - name: app
        rules: "~app:* +@read +@write"
        passwordSecretRefs: [{name: passwords, key: app}, {name: next-password}]
      - {name: reader, rules: "~* +@read", passwordFiles: [/vault/reader]}
  tls: {secretName: certificate, bus: true, clientAuth: Required, plaintextPort: true}
  networking:
    clusterDomain: cluster.example
    endpointType: hostname
    ipFamilies: [IPv4]
    service: {type: NodePort, labels: {team: shop}, annotations: {example.com/owner: shop}}
    headlessService: {labels: {team: shop}, annotations: {example.com/owner: shop}}
    external:
      labels: {team: shop}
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
    serviceAccountName: shop
    automountServiceAccountToken: true
    runtimeClassName: sandbox
    terminationGracePeriodSeconds: 120
    securityContext: {runAsUser: 2000, supplementalGroups: [3000]}
    containerSecurityContext: {runAsGroup: 2000}
    env: [{name: TZ, value: UTC}]
    envFrom: [{configMapRef: {name: environment}}]
    volumes: [{name: vault, emptyDir: {medium: Memory}}]
    volumeMounts: [{name: vault, mountPath: /vault, readOnly: true}]
    initContainers: [{name: fetch, image: "registry.example/fetch:1"}]
    startupProbe: {failureThreshold: 600}
    livenessProbe: {periodSeconds: 20}
    readinessProbe: {timeoutSeconds: 3}
    sidecars:
      - name: backup
        image: registry.example/backup:1
        command: [/backup]
        args: [--every, 1h]
        env: {TARGET: bucket}
        envFrom: [{secretRef: {name: s3}}]
        securityContext: {runAsUser: 2001}
        volumeMounts: [{name: vault, mountPath: /vault}]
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
  failover:
    failback: Never
    nodeTimeoutMs: 8000
    quorumLoss: Manual
    lostNode: {policy: Wait, gracePeriodSeconds: 60}
  rebalance: {policy: Manual, tolerancePercent: 5, maxConcurrent: 4, bandwidthPerSecond: 20M}
  scaleIn: {maxStep: 2}
  update: {primary: Supervised, noReplica: Proceed, maxLagBytes: 4Mi, maxParallelShards: 2}
