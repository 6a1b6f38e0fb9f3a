group: holdfast.dev
names:
  categories:
  - all
  kind: RedisCluster
  plural: redisclusters
  shortNames:
  - rdc
  singular: rediscluster
scope: Namespaced
versions:
- additionalPrinterColumns:
  - jsonPath: .status.phase
    name: Status
    type: string
  - jsonPath: .status.shardsReady
    name: Shards
    type: string
  - jsonPath: .status.nodesReady
    name: Nodes
    type: string
  - jsonPath: .status.slots.assigned
    name: Slots
    type: integer
  - jsonPath: .status.operation.type
    name: Op
    type: string
  - jsonPath: .metadata.creationTimestamp
    name: Age
    type: date
  - jsonPath: .status.operation.progress
    name: Progress
    priority: 1
    type: string
  - jsonPath: .status.operation.eta
    name: ETA
    priority: 1
    type: string
  - jsonPath: .status.version
    name: Version
    priority: 1
    type: string
  - jsonPath: .status.operation.step
    name: Step
    priority: 1
    type: string
  name: v1alpha1
  schema:
    openAPIV3Schema:
      properties:
        spec:
          properties:
            arbiters:
              default: {}
              properties:
                enabled:
                  type: boolean
                resources:
                  properties:
                    limits:
                      additionalProperties:
                        not:
                          maxLength: 0
                          maximum: 0.0
                          minLength: 1
                          minimum: 1.0
                        x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 16
                      type: object
                    requests:
                      additionalProperties:
                        not:
                          maxLength: 0
                          maximum: 0.0
                          minLength: 1
                          minimum: 1.0
                        x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 16
                      type: object
                  type: object
              type: object
            auth:
              default:
                defaultUser:
                  disabled: false
              properties:
                defaultUser:
                  default:
                    disabled: false
                  properties:
                    disabled:
                      default: false
                      type: boolean
                    generate:
                      type: boolean
                    noPassword:
                      type: boolean
                    passwordFile:
                      maxLength: 512
                      pattern: ^/[A-Za-z0-9_./-]+$
                      type: string
                    secretRef:
                      properties:
                        key:
                          default: password
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                      required:
                      - name
                      type: object
                  type: object
                passwordGraceSeconds:
                  format: int32
                  maximum: 86400.0
                  minimum: 0.0
                  type: integer
                redisUsers:
                  properties:
                    channels:
                      items:
                        type: string
                      maxItems: 64
                      type: array
                    deniedCommands:
                      items:
                        type: string
                      maxItems: 64
                      type: array
                    enabled:
                      default: false
                      type: boolean
                    keys:
                      items:
                        type: string
                      maxItems: 64
                      type: array
                  type: object
                users:
                  items:
                    properties:
                      name:
                        pattern: ^[A-Za-z0-9_.-]{1,64}$
                        type: string
                      passwordFiles:
                        items:
                          maxLength: 512
                          pattern: ^/[A-Za-z0-9_./-]+$
                          type: string
                        maxItems: 2
                        minItems: 1
                        type: array
                      passwordSecretRefs:
                        items:
                          properties:
                            key:
                              default: password
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 2
                        minItems: 1
                        type: array
                      rules:
                        default: ''
                        maxLength: 4096
                        type: string
                    required:
                    - name
                    type: object
                  maxItems: 64
                  type: array
                  x-kubernetes-list-map-keys:
                  - name
                  x-kubernetes-list-type: map
              type: object
            autoscaling:
              default: {}
              properties:
                settleSeconds:
                  format: int32
                  maximum: 3600.0
                  minimum: 0.0
                  type: integer
              type: object
            backup:
              properties:
                continuous:
                  default: false
                  type: boolean
                destination:
                  properties:
                    claimName:
                      type: string
                    credentialsSecret:
                      type: string
                    encryptionSecret:
                      type: string
                    endpoint:
                      type: string
                    region:
                      type: string
                    url:
                      type: string
                  type: object
                pod:
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      type: object
                    resources:
                      properties:
                        limits:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                      type: object
                    serviceAccountName:
                      type: string
                  type: object
                retention:
                  type: string
                schedule:
                  type: string
                timeZone:
                  type: string
              required:
              - destination
              type: object
            bootstrap:
              properties:
                import:
                  properties:
                    address:
                      type: string
                    files:
                      properties:
                        paths:
                          items:
                            type: string
                          maxItems: 500
                          minItems: 1
                          type: array
                        source:
                          properties:
                            claimName:
                              type: string
                            credentialsSecret:
                              type: string
                            encryptionSecret:
                              type: string
                            endpoint:
                              type: string
                            region:
                              type: string
                            url:
                              type: string
                          type: object
                      required:
                      - paths
                      - source
                      type: object
                    once:
                      type: boolean
                    passwordSecretRef:
                      properties:
                        key:
                          default: password
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                      required:
                      - name
                      type: object
                    scanOnly:
                      default: false
                      type: boolean
                    sentinel:
                      properties:
                        name:
                          type: string
                        passwordSecretRef:
                          properties:
                            key:
                              default: password
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - name
                          type: object
                      required:
                      - name
                      type: object
                    tls:
                      properties:
                        secretName:
                          type: string
                        serverName:
                          type: string
                      type: object
                    username:
                      type: string
                  type: object
                pod:
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      type: object
                    resources:
                      properties:
                        limits:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                      type: object
                    serviceAccountName:
                      type: string
                  type: object
                recovery:
                  properties:
                    backup:
                      type: string
                    cluster:
                      type: string
                    source:
                      properties:
                        claimName:
                          type: string
                        credentialsSecret:
                          type: string
                        encryptionSecret:
                          type: string
                        endpoint:
                          type: string
                        region:
                          type: string
                        url:
                          type: string
                      type: object
                    targetTime:
                      type: string
                  type: object
              type: object
            config:
              maxProperties: 256
              properties:
                acl-pubsub-default:
                  pattern: ^(allchannels|resetchannels)$|[A-Z]
                  type: string
                aclfile:
                  enum:
                  - none (set spec.auth.users instead)
                  x-kubernetes-preserve-unknown-fields: true
                acllog-max-len:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-defrag-cycle-max:
                  maximum: 99.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-defrag-cycle-min:
                  maximum: 99.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-defrag-ignore-bytes:
                  minimum: 1.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                active-defrag-max-scan-fields:
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-defrag-threshold-lower:
                  maximum: 1000.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-defrag-threshold-upper:
                  maximum: 1000.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                active-expire-effort:
                  maximum: 10.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                activedefrag:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                activerehashing:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                admin-port:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                always-show-logo:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                aof-load-truncated:
                  enum:
                  - none (a pod must be able to start after a crash)
                  x-kubernetes-preserve-unknown-fields: true
                aof-rewrite-incremental-fsync:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                aof-timestamp-enabled:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                aof-use-rdb-preamble:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                aof_rewrite_cpulist:
                  x-kubernetes-preserve-unknown-fields: true
                appenddirname:
                  enum:
                  - none (the data files have fixed paths; see spec.storage)
                  x-kubernetes-preserve-unknown-fields: true
                appendfilename:
                  enum:
                  - none (the data files have fixed paths; see spec.storage)
                  x-kubernetes-preserve-unknown-fields: true
                appendfsync:
                  enum:
                  - none (set spec.persistence.fsync instead)
                  x-kubernetes-preserve-unknown-fields: true
                appendonly:
                  enum:
                  - none (set spec.persistence.mode instead)
                  x-kubernetes-preserve-unknown-fields: true
                auto-aof-rewrite-min-size:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                auto-aof-rewrite-percentage:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                availability-zone:
                  enum:
                  - none (the operator sets it to the zone of each pod)
                  x-kubernetes-preserve-unknown-fields: true
                bgsave_cpulist:
                  x-kubernetes-preserve-unknown-fields: true
                bind:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                bind-source-addr:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                bio_cpulist:
                  x-kubernetes-preserve-unknown-fields: true
                client-output-buffer-limit:
                  x-kubernetes-preserve-unknown-fields: true
                client-query-buffer-limit:
                  minimum: 1048576.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                cluster-allow-foreign-nodes:
                  enum:
                  - none (only this cluster's nodes may join it)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-allow-pubsubshard-when-down:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                cluster-allow-reads-when-down:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                cluster-allow-replica-migration:
                  enum:
                  - none (set spec.replicasPerShard instead)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-bus-port:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-hostname:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-human-nodename:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-ip:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-port:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-announce-tls-port:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-config-file:
                  enum:
                  - none (the data files have fixed paths; see spec.storage)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-databases:
                  enum:
                  - none (set spec.databases instead)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-enabled:
                  enum:
                  - none (the operator manages the nodes through it)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-link-sendbuf-limit:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                cluster-migration-barrier:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                cluster-node-timeout:
                  enum:
                  - none (set spec.failover.nodeTimeoutMs instead)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-port:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-preferred-endpoint-type:
                  enum:
                  - none (set spec.networking.endpointType instead)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-replica-no-failover:
                  enum:
                  - none (safe failovers rely on it; see spec.failover)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-replica-validity-factor:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                cluster-require-full-coverage:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                cluster-slave-no-failover:
                  enum:
                  - none (safe failovers rely on it; see spec.failover)
                  x-kubernetes-preserve-unknown-fields: true
                cluster-slot-stats-enabled:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                commandlog-large-reply-max-len:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                commandlog-large-request-max-len:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                commandlog-reply-larger-than:
                  minimum: -1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                commandlog-request-larger-than:
                  minimum: -1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                control-password-file:
                  enum:
                  - none (the operator manages the nodes through it)
                  x-kubernetes-preserve-unknown-fields: true
                control-port:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                crash-log-enabled:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                crash-memcheck-enabled:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                daemonize:
                  enum:
                  - none (the kubelet manages the process)
                  x-kubernetes-preserve-unknown-fields: true
                databases:
                  enum:
                  - none (set spec.databases instead)
                  x-kubernetes-preserve-unknown-fields: true
                dbfilename:
                  enum:
                  - none (the data files have fixed paths; see spec.storage)
                  x-kubernetes-preserve-unknown-fields: true
                dir:
                  enum:
                  - none (the data files have fixed paths; see spec.storage)
                  x-kubernetes-preserve-unknown-fields: true
                disable-thp:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                dynamic-hz:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                enable-debug-command:
                  enum:
                  - none (it would let clients write files or crash the node)
                  x-kubernetes-preserve-unknown-fields: true
                enable-module-command:
                  pattern: ^(no|yes|local|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                enable-protected-configs:
                  enum:
                  - none (it would let clients write files or crash the node)
                  x-kubernetes-preserve-unknown-fields: true
                external-address:
                  enum:
                  - none (set spec.networking.external instead)
                  x-kubernetes-preserve-unknown-fields: true
                external-port:
                  enum:
                  - none (set spec.networking.external instead)
                  x-kubernetes-preserve-unknown-fields: true
                follow-config-file:
                  enum:
                  - none (the operator manages the nodes through it)
                  x-kubernetes-preserve-unknown-fields: true
                hash-max-listpack-entries:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                hash-max-listpack-value:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                hash-seed:
                  enum:
                  - none (the nodes of a cluster share a seed already)
                  x-kubernetes-preserve-unknown-fields: true
                hide-user-data-from-log:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                hll-sparse-max-bytes:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                holdfast-arbiter:
                  enum:
                  - none (set spec.arbiters instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-bootstrap:
                  enum:
                  - none (set spec.bootstrap instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-cluster-id:
                  enum:
                  - none (the operator manages the nodes through it)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-durability:
                  enum:
                  - none (set spec.durability instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-lease-ms:
                  enum:
                  - none (safe failovers rely on it; see spec.failover)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-log-marks:
                  enum:
                  - none (set spec.backup instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-lua-memory-limit:
                  minimum: 16777216.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                holdfast-memory-limit:
                  enum:
                  - none (set spec.resources.limits.memory instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-migration-rate:
                  enum:
                  - none (set spec.rebalance.bandwidthPerSecond instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-min-copies:
                  enum:
                  - none (set spec.durability instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-mode:
                  enum:
                  - none (set spec.mode instead)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-pod-uid:
                  enum:
                  - none (the operator manages the nodes through it)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-rdb-dialect:
                  pattern: ^(valkey|redis)$|[A-Z]
                  type: string
                holdfast-script-instructions-max:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                holdfast-shrink:
                  enum:
                  - none (the operator sets it while it lowers a memory limit)
                  x-kubernetes-preserve-unknown-fields: true
                holdfast-silence-ms:
                  maximum: 60000.0
                  minimum: 600.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                holdfast-standby:
                  enum:
                  - none (set spec.standby instead)
                  x-kubernetes-preserve-unknown-fields: true
                hz:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                ignore-warnings:
                  x-kubernetes-preserve-unknown-fields: true
                include:
                  enum:
                  - none (it would read other files)
                  x-kubernetes-preserve-unknown-fields: true
                io-threads:
                  maximum: 128.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                io-threads-do-reads:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                jemalloc-bg-thread:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                key-load-delay:
                  enum:
                  - none (it stalls the node, and exists only for tests)
                  x-kubernetes-preserve-unknown-fields: true
                latency-monitor-threshold:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                latency-tracking:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                latency-tracking-info-percentiles:
                  x-kubernetes-preserve-unknown-fields: true
                lazyfree-lazy-eviction:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lazyfree-lazy-expire:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lazyfree-lazy-server-del:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lazyfree-lazy-user-del:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lazyfree-lazy-user-flush:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lfu-decay-time:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                lfu-log-factor:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                list-compress-depth:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                list-max-listpack-size:
                  maximum: 2147483647.0
                  minimum: -5.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                loading-process-events-interval-bytes:
                  minimum: 1024.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                log-format:
                  enum:
                  - none (the node logs JSON to standard output)
                  x-kubernetes-preserve-unknown-fields: true
                logfile:
                  enum:
                  - none (the node logs JSON to standard output)
                  x-kubernetes-preserve-unknown-fields: true
                loglevel:
                  pattern: ^(debug|verbose|notice|warning|nothing)$|[A-Z]
                  type: string
                lua-enable-deprecated-api:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                lua-time-limit:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                masterauth:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                masterauth-file:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                masteruser:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                maxclients:
                  maximum: 2147483647.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                maxmemory:
                  enum:
                  - none (set spec.maxMemory instead)
                  x-kubernetes-preserve-unknown-fields: true
                maxmemory-clients:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                maxmemory-eviction-tenacity:
                  maximum: 100.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                maxmemory-policy:
                  pattern: ^(volatile-lru|volatile-lfu|volatile-random|volatile-ttl|allkeys-lru|allkeys-lfu|allkeys-random|noeviction)$|[A-Z]
                  type: string
                maxmemory-samples:
                  maximum: 64.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                min-replicas-max-lag:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                min-replicas-to-write:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                no-appendfsync-on-rewrite:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                notify-keyspace-events:
                  x-kubernetes-preserve-unknown-fields: true
                oom-score-adj:
                  enum:
                  - none (the kubelet manages the process)
                  x-kubernetes-preserve-unknown-fields: true
                oom-score-adj-values:
                  enum:
                  - none (the kubelet manages the process)
                  x-kubernetes-preserve-unknown-fields: true
                password-file-grace:
                  enum:
                  - none (set spec.auth.passwordGraceSeconds instead)
                  x-kubernetes-preserve-unknown-fields: true
                pidfile:
                  enum:
                  - none (the kubelet manages the process)
                  x-kubernetes-preserve-unknown-fields: true
                port:
                  enum:
                  - none (the port is fixed; spec.tls.plaintextPort closes it)
                  x-kubernetes-preserve-unknown-fields: true
                primaryauth:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                primaryuser:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                proc-title-template:
                  x-kubernetes-preserve-unknown-fields: true
                propagation-error-behavior:
                  pattern: ^(ignore|panic|panic-on-replicas)$|[A-Z]
                  type: string
                protected-mode:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                proto-max-bulk-len:
                  minimum: 1048576.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                rdb-del-sync-files:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                rdb-key-save-delay:
                  enum:
                  - none (it stalls the node, and exists only for tests)
                  x-kubernetes-preserve-unknown-fields: true
                rdb-save-incremental-fsync:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                rdbchecksum:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                rdbcompression:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                read-port:
                  enum:
                  - none (set spec.mode instead)
                  x-kubernetes-preserve-unknown-fields: true
                rename-command:
                  enum:
                  - none (restrict commands with the rules of spec.auth.users instead)
                  x-kubernetes-preserve-unknown-fields: true
                repl-backlog-size:
                  minimum: 1.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                repl-backlog-ttl:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                repl-disable-tcp-nodelay:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                repl-diskless-load:
                  pattern: ^(disabled|on-empty-db|swapdb)$|[A-Z]
                  type: string
                repl-diskless-sync:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                repl-diskless-sync-delay:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                repl-diskless-sync-max-replicas:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                repl-ping-replica-period:
                  maximum: 2147483647.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                repl-timeout:
                  maximum: 2147483647.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                replica-announce-ip:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                replica-announce-port:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                replica-announced:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                replica-ignore-disk-write-errors:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                replica-ignore-maxmemory:
                  enum:
                  - none (a replica must keep the same keys as its primary)
                  x-kubernetes-preserve-unknown-fields: true
                replica-lazy-flush:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                replica-priority:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                replica-read-only:
                  enum:
                  - none (a replica must keep the same keys as its primary)
                  x-kubernetes-preserve-unknown-fields: true
                replica-serve-stale-data:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                replicaof:
                  enum:
                  - none (set spec.replicasPerShard instead)
                  x-kubernetes-preserve-unknown-fields: true
                requirepass:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                requirepass-file:
                  enum:
                  - none (set spec.auth.defaultUser instead)
                  x-kubernetes-preserve-unknown-fields: true
                sanitize-dump-payload:
                  pattern: ^(no|yes|clients|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                save:
                  enum:
                  - none (set spec.persistence.mode instead)
                  x-kubernetes-preserve-unknown-fields: true
                search-default-dialect:
                  maximum: 4.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                search-max-search-results:
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                search-on-timeout:
                  pattern: ^(fail)$|[A-Z]
                  type: string
                search-timeout:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                sentinel-master-name:
                  enum:
                  - none (set spec.sentinel instead)
                  x-kubernetes-preserve-unknown-fields: true
                sentinel-port:
                  enum:
                  - none (set spec.sentinel instead)
                  x-kubernetes-preserve-unknown-fields: true
                server_cpulist:
                  x-kubernetes-preserve-unknown-fields: true
                set-max-intset-entries:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                set-max-listpack-entries:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                set-max-listpack-value:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                set-proc-title:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                shutdown-on-sigint:
                  enum:
                  - none (a terminating pod must hand over its writes first)
                  x-kubernetes-preserve-unknown-fields: true
                shutdown-on-sigterm:
                  enum:
                  - none (a terminating pod must hand over its writes first)
                  x-kubernetes-preserve-unknown-fields: true
                shutdown-timeout:
                  enum:
                  - none (a terminating pod must hand over its writes first)
                  x-kubernetes-preserve-unknown-fields: true
                slave-announce-ip:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                slave-announce-port:
                  enum:
                  - none (each pod announces its own address; see spec.networking)
                  x-kubernetes-preserve-unknown-fields: true
                slave-ignore-maxmemory:
                  enum:
                  - none (a replica must keep the same keys as its primary)
                  x-kubernetes-preserve-unknown-fields: true
                slave-read-only:
                  enum:
                  - none (a replica must keep the same keys as its primary)
                  x-kubernetes-preserve-unknown-fields: true
                slaveof:
                  enum:
                  - none (set spec.replicasPerShard instead)
                  x-kubernetes-preserve-unknown-fields: true
                slowlog-log-slower-than:
                  minimum: -1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                slowlog-max-len:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                socket-mark-id:
                  x-kubernetes-preserve-unknown-fields: true
                stop-writes-on-bgsave-error:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                stream-idmp-duration:
                  maximum: 86400.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                stream-idmp-maxsize:
                  maximum: 10000.0
                  minimum: 1.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                stream-node-max-bytes:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
                stream-node-max-entries:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                supervised:
                  enum:
                  - none (the kubelet manages the process)
                  x-kubernetes-preserve-unknown-fields: true
                syslog-enabled:
                  enum:
                  - none (the node logs JSON to standard output)
                  x-kubernetes-preserve-unknown-fields: true
                syslog-facility:
                  x-kubernetes-preserve-unknown-fields: true
                syslog-ident:
                  x-kubernetes-preserve-unknown-fields: true
                tcp-backlog:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                tcp-keepalive:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                timeout:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                tls-auth-clients:
                  enum:
                  - none (set spec.tls.clientAuth instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-auth-clients-user:
                  pattern: ^(off|cn|uri|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                tls-ca-cert-dir:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-ca-cert-file:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-cert-file:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-ciphers:
                  x-kubernetes-preserve-unknown-fields: true
                tls-ciphersuites:
                  x-kubernetes-preserve-unknown-fields: true
                tls-client-cert-file:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-client-key-file:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-client-key-file-pass:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-cluster:
                  enum:
                  - none (set spec.tls.bus instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-dh-params-file:
                  x-kubernetes-preserve-unknown-fields: true
                tls-key-file:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-key-file-pass:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-peer-name-check:
                  enum:
                  - none (only this cluster's nodes may join it)
                  x-kubernetes-preserve-unknown-fields: true
                tls-port:
                  enum:
                  - none (set spec.tls instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-prefer-server-ciphers:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                tls-protocols:
                  x-kubernetes-preserve-unknown-fields: true
                tls-read-port:
                  enum:
                  - none (set spec.mode instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-replication:
                  enum:
                  - none (set spec.tls.bus instead)
                  x-kubernetes-preserve-unknown-fields: true
                tls-session-cache-size:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                tls-session-cache-timeout:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                tls-session-caching:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                tls-transition:
                  enum:
                  - none (set spec.tls.bus instead)
                  x-kubernetes-preserve-unknown-fields: true
                tracking-table-max-keys:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                unixsocket:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                unixsocketperm:
                  enum:
                  - none (Services and probes rely on fixed listeners)
                  x-kubernetes-preserve-unknown-fields: true
                use-exit-on-panic:
                  pattern: ^(yes|no|true|false)$|[A-Z]
                  x-kubernetes-preserve-unknown-fields: true
                user:
                  enum:
                  - none (set spec.auth.users instead)
                  x-kubernetes-preserve-unknown-fields: true
                users-file:
                  enum:
                  - none (set spec.auth.users instead)
                  x-kubernetes-preserve-unknown-fields: true
                watchdog-period:
                  maximum: 2147483647.0
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                zset-max-listpack-entries:
                  minimum: 0.0
                  pattern: ^-?[0-9]+$
                  x-kubernetes-int-or-string: true
                zset-max-listpack-value:
                  minimum: 0.0
                  pattern: ^[0-9.]
                  x-kubernetes-int-or-string: true
              type: object
              x-kubernetes-preserve-unknown-fields: true
            dataLossPolicy:
              enum:
              - Block
              - ReassignEmpty
              type: string
            databases:
              format: int32
              maximum: 256.0
              minimum: 1.0
              type: integer
            deletionPolicy:
              default: Delete
              enum:
              - Delete
              - Protect
              type: string
            durability:
              default:
                mode: Async
              properties:
                minCopies:
                  format: int32
                  maximum: 6.0
                  minimum: 1.0
                  type: integer
                mode:
                  default: Async
                  enum:
                  - Async
                  - Sync
                  type: string
              type: object
            failover:
              default:
                failback: Auto
                lostNode:
                  gracePeriodSeconds: 600
                  policy: Replace
                nodeTimeoutMs: 5000
                quorumLoss: Auto
              properties:
                failback:
                  default: Auto
                  enum:
                  - Auto
                  - Never
                  type: string
                lostNode:
                  default:
                    gracePeriodSeconds: 600
                    policy: Replace
                  properties:
                    gracePeriodSeconds:
                      default: 600
                      format: int32
                      maximum: 604800.0
                      minimum: 10.0
                      type: integer
                    policy:
                      default: Replace
                      enum:
                      - Replace
                      - Wait
                      type: string
                  type: object
                nodeTimeoutMs:
                  default: 5000
                  format: int32
                  maximum: 120000.0
                  minimum: 500.0
                  type: integer
                quorumLoss:
                  default: Auto
                  enum:
                  - Auto
                  - Manual
                  type: string
              type: object
            gateway:
              properties:
                closeOnFailure:
                  type: boolean
                drainSeconds:
                  format: int32
                  maximum: 500.0
                  minimum: 0.0
                  type: integer
                idleTimeoutSeconds:
                  format: int32
                  maximum: 604800.0
                  minimum: 0.0
                  type: integer
                maxClients:
                  format: int32
                  maximum: 1000000.0
                  minimum: 1.0
                  type: integer
                replicas:
                  default: 2
                  format: int32
                  maximum: 100.0
                  minimum: 1.0
                  type: integer
                requestTimeoutSeconds:
                  default: 15
                  format: int32
                  maximum: 300.0
                  minimum: 1.0
                  type: integer
                resources:
                  properties:
                    limits:
                      additionalProperties:
                        not:
                          maxLength: 0
                          maximum: 0.0
                          minLength: 1
                          minimum: 1.0
                        x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 16
                      type: object
                    requests:
                      additionalProperties:
                        not:
                          maxLength: 0
                          maximum: 0.0
                          minLength: 1
                          minimum: 1.0
                        x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 16
                      type: object
                  type: object
                service:
                  default:
                    type: ClusterIP
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    type:
                      default: ClusterIP
                      enum:
                      - ClusterIP
                      - NodePort
                      - LoadBalancer
                      type: string
                  type: object
                splitTransactions:
                  type: boolean
              type: object
            hibernate:
              default: false
              type: boolean
            image:
              default:
                pullPolicy: IfNotPresent
              properties:
                digest:
                  pattern: ^sha256:[0-9a-f]{64}$
                  type: string
                pullPolicy:
                  default: IfNotPresent
                  enum:
                  - Always
                  - IfNotPresent
                  - Never
                  type: string
                pullSecrets:
                  items:
                    maxLength: 253
                    minLength: 1
                    type: string
                  maxItems: 8
                  type: array
                repository:
                  maxLength: 255
                  minLength: 1
                  type: string
                tag:
                  maxLength: 128
                  minLength: 1
                  type: string
              type: object
            maxMemory:
              not:
                maxLength: 0
                maximum: 0.0
                minLength: 1
                minimum: 1.0
              x-kubernetes-preserve-unknown-fields: true
            mode:
              default: Cluster
              enum:
              - Cluster
              - Standalone
              type: string
            monitoring:
              default:
                podMonitor:
                  enabled: false
              properties:
                podMonitor:
                  default:
                    enabled: false
                  properties:
                    enabled:
                      default: false
                      type: boolean
                    labels:
                      additionalProperties:
                        type: string
                      maxProperties: 16
                      type: object
                  type: object
              type: object
            networking:
              default:
                external:
                  type: None
                networkPolicy:
                  enabled: true
              properties:
                clusterDomain:
                  maxLength: 64
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  type: string
                endpointType:
                  enum:
                  - hostname
                  - ip
                  type: string
                external:
                  default:
                    type: None
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    domain:
                      maxLength: 200
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    labels:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    type:
                      default: None
                      enum:
                      - None
                      - NodePort
                      - LoadBalancer
                      type: string
                  type: object
                headlessService:
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                  type: object
                ipFamilies:
                  items:
                    enum:
                    - IPv4
                    - IPv6
                    type: string
                  maxItems: 2
                  minItems: 1
                  type: array
                networkPolicy:
                  default:
                    enabled: true
                  properties:
                    clients:
                      items:
                        properties:
                          ipBlock:
                            properties:
                              cidr:
                                type: string
                              except:
                                items:
                                  type: string
                                type: array
                            required:
                            - cidr
                            type: object
                          namespaceSelector:
                            properties:
                              matchExpressions:
                                items:
                                  properties:
                                    key:
                                      type: string
                                    operator:
                                      type: string
                                    values:
                                      items:
                                        type: string
                                      type: array
                                  required:
                                  - key
                                  - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  type: string
                                type: object
                            type: object
                          podSelector:
                            properties:
                              matchExpressions:
                                items:
                                  properties:
                                    key:
                                      type: string
                                    operator:
                                      type: string
                                    values:
                                      items:
                                        type: string
                                      type: array
                                  required:
                                  - key
                                  - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  type: string
                                type: object
                            type: object
                        type: object
                      maxItems: 32
                      type: array
                    enabled:
                      default: true
                      type: boolean
                  type: object
                preferSameZoneReads:
                  type: boolean
                service:
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      maxProperties: 32
                      type: object
                    type:
                      default: ClusterIP
                      enum:
                      - ClusterIP
                      - NodePort
                      - LoadBalancer
                      type: string
                  type: object
              type: object
            paused:
              default: false
              type: boolean
            persistence:
              default:
                fsync: everysec
                mode: none
              properties:
                fsync:
                  default: everysec
                  enum:
                  - always
                  - everysec
                  - never
                  type: string
                mode:
                  default: none
                  enum:
                  - none
                  - snapshot
                  - aof
                  type: string
              type: object
            podDisruptionBudget:
              default:
                enabled: true
              properties:
                enabled:
                  default: true
                  type: boolean
              type: object
            podTemplate:
              default: {}
              properties:
                annotations:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                automountServiceAccountToken:
                  type: boolean
                containerSecurityContext:
                  properties:
                    allowPrivilegeEscalation:
                      type: boolean
                    appArmorProfile:
                      properties:
                        localhostProfile:
                          type: string
                        type:
                          type: string
                      required:
                      - type
                      type: object
                    capabilities:
                      properties:
                        add:
                          items:
                            type: string
                          type: array
                        drop:
                          items:
                            type: string
                          type: array
                      type: object
                    privileged:
                      type: boolean
                    procMount:
                      type: string
                    readOnlyRootFilesystem:
                      type: boolean
                    runAsGroup:
                      format: int64
                      type: integer
                    runAsNonRoot:
                      type: boolean
                    runAsUser:
                      format: int64
                      type: integer
                    seLinuxOptions:
                      properties:
                        level:
                          type: string
                        role:
                          type: string
                        type:
                          type: string
                        user:
                          type: string
                      type: object
                    seccompProfile:
                      properties:
                        localhostProfile:
                          type: string
                        type:
                          type: string
                      required:
                      - type
                      type: object
                    windowsOptions:
                      properties:
                        gmsaCredentialSpec:
                          type: string
                        gmsaCredentialSpecName:
                          type: string
                        hostProcess:
                          type: boolean
                        runAsUserName:
                          type: string
                      type: object
                  type: object
                env:
                  items:
                    properties:
                      name:
                        type: string
                      value:
                        type: string
                      valueFrom:
                        properties:
                          configMapKeyRef:
                            properties:
                              key:
                                type: string
                              name:
                                type: string
                              optional:
                                type: boolean
                            required:
                            - key
                            - name
                            type: object
                          fieldRef:
                            properties:
                              apiVersion:
                                type: string
                              fieldPath:
                                type: string
                            required:
                            - fieldPath
                            type: object
                          resourceFieldRef:
                            properties:
                              containerName:
                                type: string
                              divisor:
                                not:
                                  maxLength: 0
                                  maximum: 0.0
                                  minLength: 1
                                  minimum: 1.0
                                x-kubernetes-preserve-unknown-fields: true
                              resource:
                                type: string
                            required:
                            - resource
                            type: object
                          secretKeyRef:
                            properties:
                              key:
                                type: string
                              name:
                                type: string
                              optional:
                                type: boolean
                            required:
                            - key
                            - name
                            type: object
                        type: object
                    required:
                    - name
                    type: object
                  maxItems: 64
                  type: array
                envFrom:
                  items:
                    properties:
                      configMapRef:
                        properties:
                          name:
                            type: string
                          optional:
                            type: boolean
                        required:
                        - name
                        type: object
                      prefix:
                        type: string
                      secretRef:
                        properties:
                          name:
                            type: string
                          optional:
                            type: boolean
                        required:
                        - name
                        type: object
                    type: object
                  maxItems: 16
                  type: array
                initContainers:
                  items:
                    properties:
                      args:
                        items:
                          type: string
                        type: array
                      command:
                        items:
                          type: string
                        type: array
                      env:
                        items:
                          properties:
                            name:
                              type: string
                            value:
                              type: string
                            valueFrom:
                              properties:
                                configMapKeyRef:
                                  properties:
                                    key:
                                      type: string
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                                fieldRef:
                                  properties:
                                    apiVersion:
                                      type: string
                                    fieldPath:
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                resourceFieldRef:
                                  properties:
                                    containerName:
                                      type: string
                                    divisor:
                                      not:
                                        maxLength: 0
                                        maximum: 0.0
                                        minLength: 1
                                        minimum: 1.0
                                      x-kubernetes-preserve-unknown-fields: true
                                    resource:
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                secretKeyRef:
                                  properties:
                                    key:
                                      type: string
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                              type: object
                          required:
                          - name
                          type: object
                        type: array
                      envFrom:
                        items:
                          properties:
                            configMapRef:
                              properties:
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - name
                              type: object
                            prefix:
                              type: string
                            secretRef:
                              properties:
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - name
                              type: object
                          type: object
                        type: array
                      image:
                        type: string
                      imagePullPolicy:
                        type: string
                      lifecycle:
                        properties:
                          postStart:
                            properties:
                              exec:
                                properties:
                                  command:
                                    items:
                                      type: string
                                    type: array
                                type: object
                              httpGet:
                                properties:
                                  host:
                                    type: string
                                  httpHeaders:
                                    items:
                                      properties:
                                        name:
                                          type: string
                                        value:
                                          type: string
                                      required:
                                      - name
                                      - value
                                      type: object
                                    type: array
                                  path:
                                    type: string
                                  port:
                                    x-kubernetes-int-or-string: true
                                  scheme:
                                    type: string
                                required:
                                - port
                                type: object
                              sleep:
                                properties:
                                  seconds:
                                    format: int64
                                    type: integer
                                required:
                                - seconds
                                type: object
                              tcpSocket:
                                properties:
                                  host:
                                    type: string
                                  port:
                                    x-kubernetes-int-or-string: true
                                required:
                                - port
                                type: object
                            type: object
                          preStop:
                            properties:
                              exec:
                                properties:
                                  command:
                                    items:
                                      type: string
                                    type: array
                                type: object
                              httpGet:
                                properties:
                                  host:
                                    type: string
                                  httpHeaders:
                                    items:
                                      properties:
                                        name:
                                          type: string
                                        value:
                                          type: string
                                      required:
                                      - name
                                      - value
                                      type: object
                                    type: array
                                  path:
                                    type: string
                                  port:
                                    x-kubernetes-int-or-string: true
                                  scheme:
                                    type: string
                                required:
                                - port
                                type: object
                              sleep:
                                properties:
                                  seconds:
                                    format: int64
                                    type: integer
                                required:
                                - seconds
                                type: object
                              tcpSocket:
                                properties:
                                  host:
                                    type: string
                                  port:
                                    x-kubernetes-int-or-string: true
                                required:
                                - port
                                type: object
                            type: object
                          stopSignal:
                            type: string
                        type: object
                      livenessProbe:
                        properties:
                          exec:
                            properties:
                              command:
                                items:
                                  type: string
                                type: array
                            type: object
                          failureThreshold:
                            format: int32
                            type: integer
                          grpc:
                            properties:
                              port:
                                format: int32
                                type: integer
                              service:
                                type: string
                            required:
                            - port
                            type: object
                          httpGet:
                            properties:
                              host:
                                type: string
                              httpHeaders:
                                items:
                                  properties:
                                    name:
                                      type: string
                                    value:
                                      type: string
                                  required:
                                  - name
                                  - value
                                  type: object
                                type: array
                              path:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                              scheme:
                                type: string
                            required:
                            - port
                            type: object
                          initialDelaySeconds:
                            format: int32
                            type: integer
                          periodSeconds:
                            format: int32
                            type: integer
                          successThreshold:
                            format: int32
                            type: integer
                          tcpSocket:
                            properties:
                              host:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                            required:
                            - port
                            type: object
                          terminationGracePeriodSeconds:
                            format: int64
                            type: integer
                          timeoutSeconds:
                            format: int32
                            type: integer
                        type: object
                      name:
                        type: string
                      ports:
                        items:
                          properties:
                            containerPort:
                              format: int32
                              type: integer
                            hostIP:
                              type: string
                            hostPort:
                              format: int32
                              type: integer
                            name:
                              type: string
                            protocol:
                              type: string
                          required:
                          - containerPort
                          type: object
                        type: array
                      readinessProbe:
                        properties:
                          exec:
                            properties:
                              command:
                                items:
                                  type: string
                                type: array
                            type: object
                          failureThreshold:
                            format: int32
                            type: integer
                          grpc:
                            properties:
                              port:
                                format: int32
                                type: integer
                              service:
                                type: string
                            required:
                            - port
                            type: object
                          httpGet:
                            properties:
                              host:
                                type: string
                              httpHeaders:
                                items:
                                  properties:
                                    name:
                                      type: string
                                    value:
                                      type: string
                                  required:
                                  - name
                                  - value
                                  type: object
                                type: array
                              path:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                              scheme:
                                type: string
                            required:
                            - port
                            type: object
                          initialDelaySeconds:
                            format: int32
                            type: integer
                          periodSeconds:
                            format: int32
                            type: integer
                          successThreshold:
                            format: int32
                            type: integer
                          tcpSocket:
                            properties:
                              host:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                            required:
                            - port
                            type: object
                          terminationGracePeriodSeconds:
                            format: int64
                            type: integer
                          timeoutSeconds:
                            format: int32
                            type: integer
                        type: object
                      resizePolicy:
                        items:
                          properties:
                            resourceName:
                              type: string
                            restartPolicy:
                              type: string
                          required:
                          - resourceName
                          - restartPolicy
                          type: object
                        type: array
                      resources:
                        properties:
                          claims:
                            items:
                              properties:
                                name:
                                  type: string
                                request:
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              x-kubernetes-preserve-unknown-fields: true
                            type: object
                          requests:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              x-kubernetes-preserve-unknown-fields: true
                            type: object
                        type: object
                      restartPolicy:
                        type: string
                      securityContext:
                        properties:
                          allowPrivilegeEscalation:
                            type: boolean
                          appArmorProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          capabilities:
                            properties:
                              add:
                                items:
                                  type: string
                                type: array
                              drop:
                                items:
                                  type: string
                                type: array
                            type: object
                          privileged:
                            type: boolean
                          procMount:
                            type: string
                          readOnlyRootFilesystem:
                            type: boolean
                          runAsGroup:
                            format: int64
                            type: integer
                          runAsNonRoot:
                            type: boolean
                          runAsUser:
                            format: int64
                            type: integer
                          seLinuxOptions:
                            properties:
                              level:
                                type: string
                              role:
                                type: string
                              type:
                                type: string
                              user:
                                type: string
                            type: object
                          seccompProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          windowsOptions:
                            properties:
                              gmsaCredentialSpec:
                                type: string
                              gmsaCredentialSpecName:
                                type: string
                              hostProcess:
                                type: boolean
                              runAsUserName:
                                type: string
                            type: object
                        type: object
                      startupProbe:
                        properties:
                          exec:
                            properties:
                              command:
                                items:
                                  type: string
                                type: array
                            type: object
                          failureThreshold:
                            format: int32
                            type: integer
                          grpc:
                            properties:
                              port:
                                format: int32
                                type: integer
                              service:
                                type: string
                            required:
                            - port
                            type: object
                          httpGet:
                            properties:
                              host:
                                type: string
                              httpHeaders:
                                items:
                                  properties:
                                    name:
                                      type: string
                                    value:
                                      type: string
                                  required:
                                  - name
                                  - value
                                  type: object
                                type: array
                              path:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                              scheme:
                                type: string
                            required:
                            - port
                            type: object
                          initialDelaySeconds:
                            format: int32
                            type: integer
                          periodSeconds:
                            format: int32
                            type: integer
                          successThreshold:
                            format: int32
                            type: integer
                          tcpSocket:
                            properties:
                              host:
                                type: string
                              port:
                                x-kubernetes-int-or-string: true
                            required:
                            - port
                            type: object
                          terminationGracePeriodSeconds:
                            format: int64
                            type: integer
                          timeoutSeconds:
                            format: int32
                            type: integer
                        type: object
                      stdin:
                        type: boolean
                      stdinOnce:
                        type: boolean
                      terminationMessagePath:
                        type: string
                      terminationMessagePolicy:
                        type: string
                      tty:
                        type: boolean
                      volumeDevices:
                        items:
                          properties:
                            devicePath:
                              type: string
                            name:
                              type: string
                          required:
                          - devicePath
                          - name
                          type: object
                        type: array
                      volumeMounts:
                        items:
                          properties:
                            mountPath:
                              type: string
                            mountPropagation:
                              type: string
                            name:
                              type: string
                            readOnly:
                              type: boolean
                            recursiveReadOnly:
                              type: string
                            subPath:
                              type: string
                            subPathExpr:
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        type: array
                      workingDir:
                        type: string
                    required:
                    - name
                    type: object
                  maxItems: 8
                  type: array
                labels:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                livenessProbe:
                  properties:
                    failureThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    initialDelaySeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 0.0
                      type: integer
                    periodSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    successThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    timeoutSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                  type: object
                readinessProbe:
                  properties:
                    failureThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    initialDelaySeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 0.0
                      type: integer
                    periodSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    successThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    timeoutSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                  type: object
                runtimeClassName:
                  maxLength: 253
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  type: string
                securityContext:
                  properties:
                    appArmorProfile:
                      properties:
                        localhostProfile:
                          type: string
                        type:
                          type: string
                      required:
                      - type
                      type: object
                    fsGroup:
                      format: int64
                      type: integer
                    fsGroupChangePolicy:
                      type: string
                    runAsGroup:
                      format: int64
                      type: integer
                    runAsNonRoot:
                      type: boolean
                    runAsUser:
                      format: int64
                      type: integer
                    seLinuxChangePolicy:
                      type: string
                    seLinuxOptions:
                      properties:
                        level:
                          type: string
                        role:
                          type: string
                        type:
                          type: string
                        user:
                          type: string
                      type: object
                    seccompProfile:
                      properties:
                        localhostProfile:
                          type: string
                        type:
                          type: string
                      required:
                      - type
                      type: object
                    supplementalGroups:
                      items:
                        format: int64
                        type: integer
                      type: array
                    supplementalGroupsPolicy:
                      type: string
                    sysctls:
                      items:
                        properties:
                          name:
                            type: string
                          value:
                            type: string
                        required:
                        - name
                        - value
                        type: object
                      type: array
                    windowsOptions:
                      properties:
                        gmsaCredentialSpec:
                          type: string
                        gmsaCredentialSpecName:
                          type: string
                        hostProcess:
                          type: boolean
                        runAsUserName:
                          type: string
                      type: object
                  type: object
                serviceAccountName:
                  maxLength: 253
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  type: string
                sidecars:
                  items:
                    properties:
                      args:
                        items:
                          maxLength: 4096
                          type: string
                        maxItems: 64
                        type: array
                      command:
                        items:
                          maxLength: 4096
                          type: string
                        maxItems: 64
                        type: array
                      env:
                        additionalProperties:
                          type: string
                        maxProperties: 64
                        type: object
                      envFrom:
                        items:
                          properties:
                            configMapRef:
                              properties:
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - name
                              type: object
                            prefix:
                              type: string
                            secretRef:
                              properties:
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - name
                              type: object
                          type: object
                        maxItems: 16
                        type: array
                      image:
                        maxLength: 512
                        minLength: 1
                        type: string
                      name:
                        pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$
                        type: string
                      readsData:
                        default: false
                        type: boolean
                      resources:
                        default: {}
                        properties:
                          limits:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              x-kubernetes-preserve-unknown-fields: true
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              x-kubernetes-preserve-unknown-fields: true
                            maxProperties: 16
                            type: object
                        type: object
                      securityContext:
                        properties:
                          allowPrivilegeEscalation:
                            type: boolean
                          appArmorProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          capabilities:
                            properties:
                              add:
                                items:
                                  type: string
                                type: array
                              drop:
                                items:
                                  type: string
                                type: array
                            type: object
                          privileged:
                            type: boolean
                          procMount:
                            type: string
                          readOnlyRootFilesystem:
                            type: boolean
                          runAsGroup:
                            format: int64
                            type: integer
                          runAsNonRoot:
                            type: boolean
                          runAsUser:
                            format: int64
                            type: integer
                          seLinuxOptions:
                            properties:
                              level:
                                type: string
                              role:
                                type: string
                              type:
                                type: string
                              user:
                                type: string
                            type: object
                          seccompProfile:
                            properties:
                              localhostProfile:
                                type: string
                              type:
                                type: string
                            required:
                            - type
                            type: object
                          windowsOptions:
                            properties:
                              gmsaCredentialSpec:
                                type: string
                              gmsaCredentialSpecName:
                                type: string
                              hostProcess:
                                type: boolean
                              runAsUserName:
                                type: string
                            type: object
                        type: object
                      volumeMounts:
                        items:
                          properties:
                            mountPath:
                              type: string
                            mountPropagation:
                              type: string
                            name:
                              type: string
                            readOnly:
                              type: boolean
                            recursiveReadOnly:
                              type: string
                            subPath:
                              type: string
                            subPathExpr:
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                    required:
                    - image
                    - name
                    type: object
                  maxItems: 8
                  type: array
                  x-kubernetes-list-map-keys:
                  - name
                  x-kubernetes-list-type: map
                startupProbe:
                  properties:
                    failureThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    initialDelaySeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 0.0
                      type: integer
                    periodSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    successThreshold:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                    timeoutSeconds:
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      type: integer
                  type: object
                terminationGracePeriodSeconds:
                  format: int32
                  maximum: 3600.0
                  minimum: 10.0
                  type: integer
                userIds:
                  enum:
                  - Fixed
                  - Platform
                  type: string
                volumeMounts:
                  items:
                    properties:
                      mountPath:
                        type: string
                      mountPropagation:
                        type: string
                      name:
                        type: string
                      readOnly:
                        type: boolean
                      recursiveReadOnly:
                        type: string
                      subPath:
                        type: string
                      subPathExpr:
                        type: string
                    required:
                    - mountPath
                    - name
                    type: object
                  maxItems: 32
                  type: array
                volumes:
                  items:
                    properties:
                      configMap:
                        properties:
                          defaultMode:
                            format: int32
                            type: integer
                          items:
                            items:
                              properties:
                                key:
                                  type: string
                                mode:
                                  format: int32
                                  type: integer
                                path:
                                  type: string
                              required:
                              - key
                              - path
                              type: object
                            type: array
                          name:
                            type: string
                          optional:
                            type: boolean
                        required:
                        - name
                        type: object
                      csi:
                        properties:
                          driver:
                            type: string
                          fsType:
                            type: string
                          nodePublishSecretRef:
                            properties:
                              name:
                                type: string
                            required:
                            - name
                            type: object
                          readOnly:
                            type: boolean
                          volumeAttributes:
                            additionalProperties:
                              type: string
                            type: object
                        required:
                        - driver
                        type: object
                      downwardAPI:
                        properties:
                          defaultMode:
                            format: int32
                            type: integer
                          items:
                            items:
                              properties:
                                fieldRef:
                                  properties:
                                    apiVersion:
                                      type: string
                                    fieldPath:
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                mode:
                                  format: int32
                                  type: integer
                                path:
                                  type: string
                                resourceFieldRef:
                                  properties:
                                    containerName:
                                      type: string
                                    divisor:
                                      not:
                                        maxLength: 0
                                        maximum: 0.0
                                        minLength: 1
                                        minimum: 1.0
                                      x-kubernetes-preserve-unknown-fields: true
                                    resource:
                                      type: string
                                  required:
                                  - resource
                                  type: object
                              required:
                              - path
                              type: object
                            type: array
                        type: object
                      emptyDir:
                        properties:
                          medium:
                            type: string
                          sizeLimit:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      ephemeral:
                        properties:
                          volumeClaimTemplate:
                            properties:
                              metadata:
                                properties:
                                  annotations:
                                    additionalProperties:
                                      type: string
                                    type: object
                                  labels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              spec:
                                properties:
                                  accessModes:
                                    items:
                                      type: string
                                    type: array
                                  dataSource:
                                    properties:
                                      apiGroup:
                                        type: string
                                      kind:
                                        type: string
                                      name:
                                        type: string
                                    required:
                                    - kind
                                    - name
                                    type: object
                                  dataSourceRef:
                                    properties:
                                      apiGroup:
                                        type: string
                                      kind:
                                        type: string
                                      name:
                                        type: string
                                      namespace:
                                        type: string
                                    required:
                                    - kind
                                    - name
                                    type: object
                                  resources:
                                    properties:
                                      limits:
                                        additionalProperties:
                                          not:
                                            maxLength: 0
                                            maximum: 0.0
                                            minLength: 1
                                            minimum: 1.0
                                          x-kubernetes-preserve-unknown-fields: true
                                        type: object
                                      requests:
                                        additionalProperties:
                                          not:
                                            maxLength: 0
                                            maximum: 0.0
                                            minLength: 1
                                            minimum: 1.0
                                          x-kubernetes-preserve-unknown-fields: true
                                        type: object
                                    type: object
                                  selector:
                                    properties:
                                      matchExpressions:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            operator:
                                              type: string
                                            values:
                                              items:
                                                type: string
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    type: object
                                  storageClassName:
                                    type: string
                                  volumeAttributesClassName:
                                    type: string
                                  volumeMode:
                                    type: string
                                  volumeName:
                                    type: string
                                type: object
                            required:
                            - spec
                            type: object
                        type: object
                      hostPath:
                        properties:
                          path:
                            type: string
                          type:
                            type: string
                        required:
                        - path
                        type: object
                      image:
                        properties:
                          pullPolicy:
                            type: string
                          reference:
                            type: string
                        type: object
                      name:
                        type: string
                      nfs:
                        properties:
                          path:
                            type: string
                          readOnly:
                            type: boolean
                          server:
                            type: string
                        required:
                        - path
                        - server
                        type: object
                      persistentVolumeClaim:
                        properties:
                          claimName:
                            type: string
                          readOnly:
                            type: boolean
                        required:
                        - claimName
                        type: object
                      projected:
                        properties:
                          defaultMode:
                            format: int32
                            type: integer
                          sources:
                            items:
                              properties:
                                clusterTrustBundle:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                    path:
                                      type: string
                                    signerName:
                                      type: string
                                  required:
                                  - path
                                  type: object
                                configMap:
                                  properties:
                                    items:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          mode:
                                            format: int32
                                            type: integer
                                          path:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        type: object
                                      type: array
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - name
                                  type: object
                                downwardAPI:
                                  properties:
                                    items:
                                      items:
                                        properties:
                                          fieldRef:
                                            properties:
                                              apiVersion:
                                                type: string
                                              fieldPath:
                                                type: string
                                            required:
                                            - fieldPath
                                            type: object
                                          mode:
                                            format: int32
                                            type: integer
                                          path:
                                            type: string
                                          resourceFieldRef:
                                            properties:
                                              containerName:
                                                type: string
                                              divisor:
                                                not:
                                                  maxLength: 0
                                                  maximum: 0.0
                                                  minLength: 1
                                                  minimum: 1.0
                                                x-kubernetes-preserve-unknown-fields: true
                                              resource:
                                                type: string
                                            required:
                                            - resource
                                            type: object
                                        required:
                                        - path
                                        type: object
                                      type: array
                                  type: object
                                secret:
                                  properties:
                                    items:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          mode:
                                            format: int32
                                            type: integer
                                          path:
                                            type: string
                                        required:
                                        - key
                                        - path
                                        type: object
                                      type: array
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - name
                                  type: object
                                serviceAccountToken:
                                  properties:
                                    audience:
                                      type: string
                                    expirationSeconds:
                                      format: int64
                                      type: integer
                                    path:
                                      type: string
                                  required:
                                  - path
                                  type: object
                              type: object
                            type: array
                        type: object
                      secret:
                        properties:
                          defaultMode:
                            format: int32
                            type: integer
                          items:
                            items:
                              properties:
                                key:
                                  type: string
                                mode:
                                  format: int32
                                  type: integer
                                path:
                                  type: string
                              required:
                              - key
                              - path
                              type: object
                            type: array
                          optional:
                            type: boolean
                          secretName:
                            type: string
                        type: object
                    required:
                    - name
                    type: object
                  maxItems: 32
                  type: array
              type: object
            rebalance:
              default:
                maxConcurrent: 2
                policy: Slots
                tolerancePercent: 0
              properties:
                bandwidthPerSecond:
                  not:
                    maxLength: 0
                    maximum: 0.0
                    minLength: 1
                    minimum: 1.0
                  pattern: ^[0-9]+(\.[0-9]+)?([kKmMgGtT]i?[bB]?|[PE]i?)?$
                  x-kubernetes-preserve-unknown-fields: true
                maxConcurrent:
                  default: 2
                  format: int32
                  maximum: 16.0
                  minimum: 1.0
                  type: integer
                policy:
                  default: Slots
                  enum:
                  - Slots
                  - Manual
                  - Memory
                  type: string
                tolerancePercent:
                  default: 0
                  format: int32
                  maximum: 50.0
                  minimum: 0.0
                  type: integer
              type: object
            replicasPerShard:
              default: 1
              format: int32
              maximum: 5.0
              minimum: 0.0
              type: integer
            resources:
              default: {}
              properties:
                limits:
                  additionalProperties:
                    not:
                      maxLength: 0
                      maximum: 0.0
                      minLength: 1
                      minimum: 1.0
                    x-kubernetes-preserve-unknown-fields: true
                  maxProperties: 16
                  type: object
                requests:
                  additionalProperties:
                    not:
                      maxLength: 0
                      maximum: 0.0
                      minLength: 1
                      minimum: 1.0
                    x-kubernetes-preserve-unknown-fields: true
                  maxProperties: 16
                  type: object
              type: object
            scaleIn:
              default:
                maxStep: 0
              properties:
                maxStep:
                  default: 0
                  format: int32
                  maximum: 500.0
                  minimum: 0.0
                  type: integer
              type: object
            scheduling:
              default:
                spread:
                  node: Preferred
                  zone: Preferred
              properties:
                affinity:
                  properties:
                    nodeAffinity:
                      properties:
                        preferredDuringSchedulingIgnoredDuringExecution:
                          items:
                            properties:
                              preference:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchFields:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                type: object
                              weight:
                                format: int32
                                type: integer
                            required:
                            - preference
                            - weight
                            type: object
                          type: array
                        requiredDuringSchedulingIgnoredDuringExecution:
                          properties:
                            nodeSelectorTerms:
                              items:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchFields:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                type: object
                              type: array
                          required:
                          - nodeSelectorTerms
                          type: object
                      type: object
                    podAffinity:
                      properties:
                        preferredDuringSchedulingIgnoredDuringExecution:
                          items:
                            properties:
                              podAffinityTerm:
                                properties:
                                  labelSelector:
                                    properties:
                                      matchExpressions:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            operator:
                                              type: string
                                            values:
                                              items:
                                                type: string
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    type: object
                                  matchLabelKeys:
                                    items:
                                      type: string
                                    type: array
                                  mismatchLabelKeys:
                                    items:
                                      type: string
                                    type: array
                                  namespaceSelector:
                                    properties:
                                      matchExpressions:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            operator:
                                              type: string
                                            values:
                                              items:
                                                type: string
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    type: object
                                  namespaces:
                                    items:
                                      type: string
                                    type: array
                                  topologyKey:
                                    type: string
                                required:
                                - topologyKey
                                type: object
                              weight:
                                format: int32
                                type: integer
                            required:
                            - podAffinityTerm
                            - weight
                            type: object
                          type: array
                        requiredDuringSchedulingIgnoredDuringExecution:
                          items:
                            properties:
                              labelSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              matchLabelKeys:
                                items:
                                  type: string
                                type: array
                              mismatchLabelKeys:
                                items:
                                  type: string
                                type: array
                              namespaceSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              namespaces:
                                items:
                                  type: string
                                type: array
                              topologyKey:
                                type: string
                            required:
                            - topologyKey
                            type: object
                          type: array
                      type: object
                    podAntiAffinity:
                      properties:
                        preferredDuringSchedulingIgnoredDuringExecution:
                          items:
                            properties:
                              podAffinityTerm:
                                properties:
                                  labelSelector:
                                    properties:
                                      matchExpressions:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            operator:
                                              type: string
                                            values:
                                              items:
                                                type: string
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    type: object
                                  matchLabelKeys:
                                    items:
                                      type: string
                                    type: array
                                  mismatchLabelKeys:
                                    items:
                                      type: string
                                    type: array
                                  namespaceSelector:
                                    properties:
                                      matchExpressions:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            operator:
                                              type: string
                                            values:
                                              items:
                                                type: string
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    type: object
                                  namespaces:
                                    items:
                                      type: string
                                    type: array
                                  topologyKey:
                                    type: string
                                required:
                                - topologyKey
                                type: object
                              weight:
                                format: int32
                                type: integer
                            required:
                            - podAffinityTerm
                            - weight
                            type: object
                          type: array
                        requiredDuringSchedulingIgnoredDuringExecution:
                          items:
                            properties:
                              labelSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              matchLabelKeys:
                                items:
                                  type: string
                                type: array
                              mismatchLabelKeys:
                                items:
                                  type: string
                                type: array
                              namespaceSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              namespaces:
                                items:
                                  type: string
                                type: array
                              topologyKey:
                                type: string
                            required:
                            - topologyKey
                            type: object
                          type: array
                      type: object
                  type: object
                nodeSelector:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                priorityClassName:
                  maxLength: 253
                  minLength: 1
                  type: string
                spread:
                  default:
                    node: Preferred
                    zone: Preferred
                  properties:
                    node:
                      default: Preferred
                      enum:
                      - Preferred
                      - Required
                      type: string
                    zone:
                      default: Preferred
                      enum:
                      - Preferred
                      - Required
                      type: string
                  type: object
                tolerations:
                  items:
                    properties:
                      effect:
                        type: string
                      key:
                        type: string
                      operator:
                        type: string
                      tolerationSeconds:
                        format: int64
                        type: integer
                      value:
                        type: string
                    type: object
                  maxItems: 32
                  type: array
                topologySpreadConstraints:
                  items:
                    properties:
                      labelSelector:
                        properties:
                          matchExpressions:
                            items:
                              properties:
                                key:
                                  type: string
                                operator:
                                  type: string
                                values:
                                  items:
                                    type: string
                                  type: array
                              required:
                              - key
                              - operator
                              type: object
                            type: array
                          matchLabels:
                            additionalProperties:
                              type: string
                            type: object
                        type: object
                      matchLabelKeys:
                        items:
                          type: string
                        type: array
                      maxSkew:
                        format: int32
                        type: integer
                      minDomains:
                        format: int32
                        type: integer
                      nodeAffinityPolicy:
                        type: string
                      nodeTaintsPolicy:
                        type: string
                      topologyKey:
                        type: string
                      whenUnsatisfiable:
                        type: string
                    required:
                    - maxSkew
                    - topologyKey
                    - whenUnsatisfiable
                    type: object
                  maxItems: 8
                  type: array
              type: object
            sentinel:
              properties:
                enabled:
                  default: false
                  type: boolean
                masterName:
                  default: mymaster
                  maxLength: 128
                  minLength: 1
                  pattern: ^[A-Za-z0-9._-]+$
                  type: string
              type: object
            shards:
              format: int32
              maximum: 500.0
              minimum: 1.0
              type: integer
            standby:
              properties:
                acceptDataLoss:
                  maxLength: 128
                  minLength: 1
                  type: string
                archive:
                  properties:
                    cluster:
                      type: string
                    delay:
                      type: string
                    source:
                      properties:
                        claimName:
                          type: string
                        credentialsSecret:
                          type: string
                        encryptionSecret:
                          type: string
                        endpoint:
                          type: string
                        region:
                          type: string
                        url:
                          type: string
                      type: object
                  required:
                  - source
                  type: object
                enabled:
                  default: true
                  type: boolean
                forcePromotion:
                  type: boolean
                forcePromotionTerm:
                  maxLength: 128
                  minLength: 1
                  type: string
                pod:
                  properties:
                    annotations:
                      additionalProperties:
                        type: string
                      type: object
                    labels:
                      additionalProperties:
                        type: string
                      type: object
                    resources:
                      properties:
                        limits:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            not:
                              maxLength: 0
                              maximum: 0.0
                              minLength: 1
                              minimum: 1.0
                            x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 16
                          type: object
                      type: object
                    serviceAccountName:
                      type: string
                  type: object
                promotionToken:
                  maxLength: 128
                  minLength: 1
                  type: string
                source:
                  properties:
                    address:
                      type: string
                    files:
                      properties:
                        paths:
                          items:
                            type: string
                          maxItems: 500
                          minItems: 1
                          type: array
                        source:
                          properties:
                            claimName:
                              type: string
                            credentialsSecret:
                              type: string
                            encryptionSecret:
                              type: string
                            endpoint:
                              type: string
                            region:
                              type: string
                            url:
                              type: string
                          type: object
                      required:
                      - paths
                      - source
                      type: object
                    once:
                      type: boolean
                    passwordSecretRef:
                      properties:
                        key:
                          default: password
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                      required:
                      - name
                      type: object
                    scanOnly:
                      default: false
                      type: boolean
                    sentinel:
                      properties:
                        name:
                          type: string
                        passwordSecretRef:
                          properties:
                            key:
                              default: password
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - name
                          type: object
                      required:
                      - name
                      type: object
                    tls:
                      properties:
                        secretName:
                          type: string
                        serverName:
                          type: string
                      type: object
                    username:
                      type: string
                  type: object
              type: object
            statefulSet:
              properties:
                annotations:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                labels:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
              type: object
            storage:
              properties:
                annotations:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                labels:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
                retention:
                  default:
                    whenDeleted: Retain
                    whenScaled: Delete
                  properties:
                    whenDeleted:
                      default: Retain
                      enum:
                      - Retain
                      - Delete
                      type: string
                    whenScaled:
                      default: Delete
                      enum:
                      - Retain
                      - Delete
                      type: string
                  type: object
                size:
                  pattern: ^[0-9]+(\.[0-9]+)?([kKmMgGtT]i?[bB]?|[PE]i?)?$
                  x-kubernetes-int-or-string: true
                storageClassName:
                  maxLength: 253
                  minLength: 1
                  type: string
              required:
              - size
              type: object
            tls:
              properties:
                bus:
                  default: true
                  type: boolean
                clientAuth:
                  default: Optional
                  enum:
                  - Required
                  - Optional
                  - None
                  type: string
                commonName:
                  maxLength: 64
                  minLength: 1
                  pattern: ^[ -~]+$
                  type: string
                dnsNames:
                  items:
                    maxLength: 253
                    pattern: ^(\*\.)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  maxItems: 32
                  type: array
                duration:
                  pattern: ^([0-9]{1,6}[hms]){1,3}$
                  type: string
                issuerRef:
                  properties:
                    group:
                      maxLength: 253
                      minLength: 1
                      type: string
                    kind:
                      maxLength: 63
                      minLength: 1
                      type: string
                    name:
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                  required:
                  - name
                  type: object
                plaintextPort:
                  default: false
                  type: boolean
                renewBefore:
                  pattern: ^([0-9]{1,6}[hms]){1,3}$
                  type: string
                secretName:
                  maxLength: 253
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  type: string
              type: object
            update:
              default:
                maxLagBytes: 1048576
                maxParallelShards: 1
                noReplica: Block
                primary: Unsupervised
              properties:
                maxLagBytes:
                  default: 1048576
                  not:
                    maxLength: 0
                    maximum: 0.0
                    minLength: 1
                    minimum: 1.0
                  pattern: ^[0-9]+(\.[0-9]+)?([kKmMgGtT]i?[bB]?|[PE]i?)?$
                  x-kubernetes-preserve-unknown-fields: true
                maxParallelShards:
                  default: 1
                  format: int32
                  maximum: 250.0
                  minimum: 1.0
                  type: integer
                noReplica:
                  default: Block
                  enum:
                  - Block
                  - Proceed
                  type: string
                primary:
                  default: Unsupervised
                  enum:
                  - Unsupervised
                  - Supervised
                  type: string
              type: object
          required:
          - shards
          type: object
          x-kubernetes-validations:
          - fieldPath: .persistence.mode
            rule: '!has(self.persistence) || !has(self.persistence.mode) || self.persistence.mode == ''none'' || has(self.storage)'
          - fieldPath: .tls.bus
            rule: '!has(self.tls) || !has(self.tls.bus) || self.tls.bus || (has(self.tls.plaintextPort) && self.tls.plaintextPort)'
          - fieldPath: .tls
            rule: '!has(self.tls) || has(self.tls.issuerRef) || !(has(self.tls.commonName) || has(self.tls.dnsNames) && size(self.tls.dnsNames) > 0 || has(self.tls.duration) || has(self.tls.renewBefore))'
          - fieldPath: .networking.ipFamilies
            rule: '!has(self.networking.ipFamilies) || size(self.networking.ipFamilies) < 2 || self.networking.ipFamilies[0] != self.networking.ipFamilies[1]'
          - fieldPath: .auth.defaultUser.noPassword
            rule: (has(self.auth.defaultUser.noPassword) && self.auth.defaultUser.noPassword) == (has(oldSelf.auth.defaultUser.noPassword) && oldSelf.auth.defaultUser.noPassword)
          - fieldPath: .auth.defaultUser
            rule: '[self.auth.defaultUser].all(u, [(u.disabled ? 1 : 0) + (has(u.secretRef) ? 1 : 0) + (has(u.passwordFile) ? 1 : 0) + (has(u.noPassword) && u.noPassword ? 1 : 0)].all(n, n <= 1 && (!has(u.generate) || u.generate == (n == 0))))'
          - fieldPath: .auth.users
            rule: '!has(self.auth.users) || self.auth.users.all(u, has(u.passwordSecretRefs) || has(u.passwordFiles))'
          - fieldPath: .tls
            rule: '!has(self.tls) || has(self.tls.secretName) != has(self.tls.issuerRef)'
          - fieldPath: .networking.ipFamilies
            rule: has(self.networking.ipFamilies) == has(oldSelf.networking.ipFamilies) && (!has(self.networking.ipFamilies) || self.networking.ipFamilies == oldSelf.networking.ipFamilies)
          - fieldPath: .networking.clusterDomain
            rule: '!has(self.tls) || !self.tls.bus || (has(self.networking.clusterDomain) ? self.networking.clusterDomain : '''') == (has(oldSelf.networking.clusterDomain) ? oldSelf.networking.clusterDomain : '''')'
          - fieldPath: .hibernate
            rule: '!has(self.hibernate) || !self.hibernate || self.persistence.mode != ''none'' || self.durability.mode == ''Sync'''
          - fieldPath: .persistence.mode
            rule: self.persistence.mode != 'snapshot' || self.shards >= 3 || self.replicasPerShard == 0
          - fieldPath: .shards
            rule: '!has(self.scaleIn) || !has(self.scaleIn.maxStep) || self.scaleIn.maxStep == 0 || oldSelf.shards - self.shards <= self.scaleIn.maxStep'
          - fieldPath: .shards
            rule: '!has(self.mode) || self.mode != ''Standalone'' || self.shards == 1'
          - fieldPath: .sentinel.enabled
            rule: '!has(self.sentinel) || !self.sentinel.enabled || has(self.mode) && self.mode == ''Standalone'''
          - fieldPath: .bootstrap
            rule: '!has(self.bootstrap) || has(oldSelf.bootstrap)'
          - fieldPath: .durability.mode
            rule: self.durability.mode != 'Sync' || has(self.storage)
          - fieldPath: .persistence
            rule: self.durability.mode != 'Sync' || self.persistence.mode != 'snapshot' && self.persistence.fsync != 'never'
          - fieldPath: .arbiters.enabled
            rule: self.durability.mode != 'Sync' || self.shards >= 3 || self.replicasPerShard == 0 || !has(self.arbiters.enabled) || self.arbiters.enabled
          - fieldPath: .durability.minCopies
            rule: '!has(self.durability.minCopies) || self.durability.minCopies <= self.replicasPerShard + 1'
          - fieldPath: .standby.enabled
            rule: '!has(self.standby) || !self.standby.enabled || !has(self.standby.promotionToken) && !(has(self.standby.forcePromotion) && self.standby.forcePromotion)'
          - fieldPath: .standby.source
            rule: '!has(self.standby) || !has(self.standby.source) || !(self.standby.source.scanOnly || has(self.standby.source.once) && self.standby.source.once || has(self.standby.source.files))'
          - fieldPath: .standby.archive.delay
            rule: '!has(self.standby) || !has(self.standby.source) || !has(self.standby.archive) || !has(self.standby.archive.delay)'
        status:
          default:
            observedGeneration: -1
          properties:
            arbitersByDefault:
              type: boolean
            autoscalingPause:
              properties:
                cause:
                  default: ''
                  type: string
                until:
                  type: string
              type: object
            backup:
              properties:
                archiveLagSeconds:
                  format: int64
                  type: integer
                archivedUntil:
                  type: string
                directory:
                  default: ''
                  type: string
                lastBackupTime:
                  type: string
                lastScheduleTime:
                  type: string
                lastScheduled:
                  type: string
                windows:
                  default: []
                  items:
                    properties:
                      from:
                        default: ''
                        type: string
                      to:
                        default: ''
                        type: string
                    type: object
                  type: array
              type: object
            binding:
              properties:
                name:
                  default: ''
                  type: string
              type: object
            bootstrap:
              properties:
                cutover:
                  properties:
                    message:
                      default: ''
                      type: string
                    request:
                      default: ''
                      type: string
                    succeeded:
                      default: false
                      type: boolean
                  type: object
                keys:
                  format: int64
                  minimum: 0.0
                  type: integer
                lag:
                  type: string
                message:
                  default: ''
                  type: string
                progress:
                  properties:
                    bytesPerSecond:
                      default: 0
                      format: int64
                      type: integer
                    etaSeconds:
                      format: int64
                      type: integer
                    percent:
                      default: 0
                      format: int32
                      type: integer
                  type: object
                reimport:
                  properties:
                    message:
                      default: ''
                      type: string
                    request:
                      default: ''
                      type: string
                    succeeded:
                      default: false
                      type: boolean
                  type: object
                specHash:
                  type: string
                stage:
                  default: Pending
                  enum:
                  - Pending
                  - Loading
                  - Opening
                  - Completed
                  type: string
              type: object
            certificate:
              properties:
                notAfter:
                  default: ''
                  type: string
                secret:
                  default: ''
                  type: string
                serial:
                  default: ''
                  type: string
              type: object
            clusterId:
              default: ''
              type: string
            conditions:
              default: []
              items:
                properties:
                  lastTransitionTime:
                    format: date-time
                    type: string
                  message:
                    type: string
                  observedGeneration:
                    format: int64
                    type: integer
                  reason:
                    type: string
                  status:
                    type: string
                  type:
                    type: string
                required:
                - lastTransitionTime
                - message
                - reason
                - status
                - type
                type: object
              maxItems: 48
              type: array
              x-kubernetes-list-map-keys:
              - type
              x-kubernetes-list-type: map
            config:
              properties:
                pendingRestart:
                  default: []
                  items:
                    type: string
                  maxItems: 64
                  type: array
                rejected:
                  default: []
                  items:
                    type: string
                  maxItems: 64
                  type: array
              type: object
            currentEpoch:
              default: 0
              format: int64
              type: integer
            currentRevision:
              default: ''
              type: string
            dataLosses:
              properties:
                recent:
                  default: []
                  items:
                    properties:
                      at:
                        default: ''
                        type: string
                      id:
                        default: ''
                        type: string
                      message:
                        default: ''
                        type: string
                    type: object
                  maxItems: 8
                  type: array
                total:
                  default: 0
                  format: int64
                  type: integer
              type: object
            durability:
              default:
                mode: Async
              properties:
                minCopies:
                  format: int32
                  minimum: 0.0
                  type: integer
                mode:
                  default: Async
                  enum:
                  - Async
                  - Sync
                  type: string
                outages:
                  items:
                    properties:
                      candidate:
                        default: ''
                        type: string
                      id:
                        default: ''
                        type: string
                      shard:
                        default: 0
                        format: int32
                        maximum: 65535.0
                        minimum: 0.0
                        type: integer
                    type: object
                  maxItems: 500
                  type: array
                since:
                  type: string
              type: object
            endpoints:
              properties:
                external:
                  items:
                    maxLength: 300
                    type: string
                  maxItems: 3
                  type: array
                gateway:
                  type: string
                passwordKey:
                  default: ''
                  type: string
                passwordSecret:
                  default: ''
                  type: string
                replicas:
                  type: string
                sentinel:
                  type: string
                service:
                  default: ''
                  type: string
                tls:
                  type: string
              type: object
            fleetUpdate:
              properties:
                image:
                  default: ''
                  type: string
                message:
                  default: ''
                  type: string
                previousImage:
                  default: ''
                  type: string
                readySince:
                  type: string
                startedAt:
                  type: string
                state:
                  default: Waiting
                  enum:
                  - Skipped
                  - Waiting
                  - Starting
                  - Updating
                  - Failed
                  - Updated
                  type: string
              type: object
            formed:
              default: false
              type: boolean
            gateway:
              properties:
                readyReplicas:
                  default: 0
                  format: int32
                  type: integer
                replicas:
                  default: 0
                  format: int32
                  type: integer
                updatedReplicas:
                  default: 0
                  format: int32
                  type: integer
              type: object
            healingSinceMs:
              format: int64
              type: integer
            indexing:
              items:
                properties:
                  backfillPercent:
                    default: 0
                    format: int32
                    type: integer
                  backfills:
                    default: 0
                    format: int32
                    type: integer
                  pod:
                    default: ''
                    type: string
                  vectorBacklog:
                    default: 0
                    format: int64
                    type: integer
                type: object
              maxItems: 16
              type: array
            lastServed:
              items:
                properties:
                  bootId:
                    default: ''
                    type: string
                  keys:
                    default: 0
                    format: int64
                    type: integer
                  offset:
                    default: 0
                    format: int64
                    type: integer
                  shard:
                    default: 0
                    format: int32
                    type: integer
                type: object
              maxItems: 500
              type: array
            newerNodeImage:
              maxLength: 512
              type: string
            nodeImage:
              default: ''
              maxLength: 512
              type: string
            nodes:
              default: 0
              format: int32
              type: integer
            nodesReady:
              default: ''
              type: string
            observedGeneration:
              default: 0
              format: int64
              type: integer
            oomKills:
              properties:
                recent:
                  default: []
                  items:
                    properties:
                      at:
                        default: ''
                        type: string
                      id:
                        default: ''
                        type: string
                      message:
                        default: ''
                        type: string
                    type: object
                  maxItems: 8
                  type: array
                total:
                  default: 0
                  format: int64
                  type: integer
              type: object
            operation:
              properties:
                bytesMoved:
                  default: 0
                  format: int64
                  type: integer
                bytesTotal:
                  default: 0
                  format: int64
                  type: integer
                eta:
                  default: ''
                  type: string
                etaSeconds:
                  format: int64
                  type: integer
                lastError:
                  default: ''
                  type: string
                progress:
                  default: ''
                  type: string
                progressPercent:
                  format: int32
                  type: integer
                slotsTotal:
                  default: 0
                  format: int32
                  type: integer
                startedAt:
                  default: ''
                  type: string
                step:
                  default: ''
                  type: string
                type:
                  default: ''
                  type: string
              type: object
            phase:
              default: ''
              type: string
            readyNodes:
              default: 0
              format: int32
              type: integer
            readyShards:
              default: 0
              format: int32
              type: integer
            restart:
              maxLength: 16
              type: string
            selector:
              default: ''
              type: string
            shardStatus:
              default: []
              items:
                properties:
                  health:
                    default: ''
                    type: string
                  id:
                    default: 0
                    format: int32
                    type: integer
                  inSyncCopies:
                    format: int32
                    minimum: 0.0
                    type: integer
                  keys:
                    default: 0
                    format: int64
                    type: integer
                  primary:
                    default: ''
                    type: string
                  primaryNodeId:
                    default: ''
                    type: string
                  replicas:
                    default: []
                    items:
                      properties:
                        lagBytes:
                          default: 0
                          format: int64
                          type: integer
                        nodeId:
                          default: ''
                          type: string
                        pod:
                          default: ''
                          type: string
                        synced:
                          default: false
                          type: boolean
                        zone:
                          type: string
                      type: object
                    maxItems: 8
                    type: array
                  revision:
                    default: ''
                    type: string
                  slotCount:
                    default: 0
                    format: int32
                    type: integer
                  slotRanges:
                    default: ''
                    type: string
                  usedBytes:
                    default: 0
                    format: int64
                    type: integer
                type: object
              maxItems: 100
              type: array
            shards:
              default: 0
              format: int32
              type: integer
            shardsReady:
              default: ''
              type: string
            slots:
              default:
                assigned: 0
                migrating: 0
                ok: 0
              properties:
                assigned:
                  default: 0
                  format: int32
                  type: integer
                migrating:
                  default: 0
                  format: int32
                  type: integer
                ok:
                  default: 0
                  format: int32
                  type: integer
              type: object
            standby:
              properties:
                awaitedToken:
                  type: string
                completeUntil:
                  type: string
                copiedBytes:
                  default: 0
                  format: int64
                  type: integer
                dataLossId:
                  type: string
                demotionToken:
                  type: string
                firstCopyTime:
                  type: string
                incompleteSlots:
                  default: 0
                  format: int32
                  type: integer
                lagSeconds:
                  format: int64
                  type: integer
                message:
                  default: ''
                  type: string
                promotion:
                  properties:
                    completeUntil:
                      type: string
                    forced:
                      default: false
                      type: boolean
                    incompleteSlots:
                      default: 0
                      format: int32
                      type: integer
                    time:
                      default: ''
                      type: string
                    token:
                      type: string
                  type: object
                promotionRisk:
                  type: string
                recopiedBytes:
                  default: 0
                  format: int64
                  type: integer
                sourceCluster:
                  type: string
                sourceToken:
                  type: string
                stage:
                  default: Primary
                  enum:
                  - Demoting
                  - Standby
                  - Promoting
                  - Primary
                  type: string
                streamedBytes:
                  default: 0
                  format: int64
                  type: integer
                switchingSince:
                  type: string
                term:
                  type: string
              type: object
            storage:
              properties:
                adding:
                  default: false
                  type: boolean
                newestClaimMs:
                  default: 0
                  format: int64
                  type: integer
                replacing:
                  default: false
                  type: boolean
                size:
                  type: string
                storageClassName:
                  type: string
              type: object
            targetRevision:
              default: ''
              type: string
            templateVersion:
              default: 0
              format: int32
              type: integer
            usedConsents:
              items:
                properties:
                  generation:
                    default: 0
                    format: int64
                    type: integer
                  name:
                    default: ''
                    maxLength: 64
                    type: string
                  value:
                    default: ''
                    maxLength: 128
                    type: string
                type: object
              maxItems: 40
              type: array
            users:
              items:
                properties:
                  appliedRevision:
                    default: ''
                    type: string
                  name:
                    default: ''
                    type: string
                type: object
              maxItems: 64
              type: array
            version:
              default: ''
              type: string
            volumeSize:
              maxLength: 64
              type: string
          type: object
      required:
      - spec
      type: object
      x-kubernetes-validations:
      - rule: size(self.metadata.name) <= 40
      - rule: has(self.status) || self.metadata.name.matches('^[a-z][^.]*$')
      - fieldPath: .spec.storage
        rule: has(self.spec.storage) || !has(oldSelf.spec.storage) || (has(oldSelf.status) && has(oldSelf.status.storage) && has(oldSelf.status.storage.adding) && oldSelf.status.storage.adding)
      - fieldPath: .spec.bootstrap
        rule: has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || !has(oldSelf.status) || !has(oldSelf.status.bootstrap) || oldSelf.status.bootstrap.stage != 'Loading'
      - fieldPath: .spec.standby.enabled
        rule: '!has(self.spec.standby) || !self.spec.standby.enabled || !has(self.spec.bootstrap) || has(self.status) && has(self.status.bootstrap) && self.status.bootstrap.stage == ''Completed'''
  served: true
  storage: true
  subresources:
    scale:
      labelSelectorPath: .status.selector
      specReplicasPath: .spec.shards
      statusReplicasPath: .status.shards
    status: {}
