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
                users:
                  items:
                    properties:
                      name:
                        pattern: ^[A-Za-z0-9_.-]{1,64}$
                        type: string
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
                    - passwordSecretRefs
                    type: object
                  maxItems: 64
                  type: array
                  x-kubernetes-list-map-keys:
                  - name
                  x-kubernetes-list-type: map
              type: object
            config:
              additionalProperties:
                x-kubernetes-int-or-string: true
              maxProperties: 64
              type: object
            dataLossPolicy:
              enum:
              - Block
              - ReassignEmpty
              type: string
            deletionPolicy:
              default: Delete
              enum:
              - Delete
              - Protect
              type: string
            failover:
              default:
                failback: Auto
                nodeTimeoutMs: 5000
                quorumLoss: Auto
              properties:
                failback:
                  default: Auto
                  enum:
                  - Auto
                  - Never
                  type: string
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
              x-kubernetes-int-or-string: true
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
                    type:
                      default: None
                      enum:
                      - None
                      - NodePort
                      - LoadBalancer
                      type: string
                  type: object
                ipFamilies:
                  items:
                    enum:
                    - IPv4
                    - IPv6
                    type: string
                  maxItems: 1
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
                labels:
                  additionalProperties:
                    type: string
                  maxProperties: 32
                  type: object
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
                              x-kubernetes-int-or-string: true
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              x-kubernetes-int-or-string: true
                            maxProperties: 16
                            type: object
                        type: object
                    required:
                    - image
                    - name
                    type: object
                  maxItems: 8
                  type: array
                  x-kubernetes-list-map-keys:
                  - name
                  x-kubernetes-list-type: map
              type: object
            rebalance:
              default:
                maxConcurrent: 2
                policy: Slots
                tolerancePercent: 0
              properties:
                bandwidthPerSecond:
                  pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  x-kubernetes-int-or-string: true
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
                    x-kubernetes-int-or-string: true
                  maxProperties: 16
                  type: object
                requests:
                  additionalProperties:
                    x-kubernetes-int-or-string: true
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
                  maximum: 250.0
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
            shards:
              format: int32
              maximum: 250.0
              minimum: 1.0
              type: integer
            storage:
              properties:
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
                  pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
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
                  pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                  x-kubernetes-int-or-string: true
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
          - rule: has(self.storage) == has(oldSelf.storage)
          - fieldPath: .storage.storageClassName
            rule: '!has(self.storage) || !has(oldSelf.storage) || (has(self.storage.storageClassName) == has(oldSelf.storage.storageClassName) && (!has(self.storage.storageClassName) || self.storage.storageClassName == oldSelf.storage.storageClassName))'
          - fieldPath: .tls.bus
            rule: '!has(self.tls) || !has(self.tls.bus) || self.tls.bus || (has(self.tls.plaintextPort) && self.tls.plaintextPort)'
          - rule: (has(self.tls) && (!has(self.tls.bus) || self.tls.bus)) == (has(oldSelf.tls) && (!has(oldSelf.tls.bus) || oldSelf.tls.bus))
          - rule: (has(self.auth) && has(self.auth.defaultUser) && has(self.auth.defaultUser.secretRef)) == (has(oldSelf.auth) && has(oldSelf.auth.defaultUser) && has(oldSelf.auth.defaultUser.secretRef)) && (!has(self.auth) || !has(self.auth.defaultUser) || !has(self.auth.defaultUser.secretRef) || self.auth.defaultUser.secretRef == oldSelf.auth.defaultUser.secretRef)
          - fieldPath: .auth.defaultUser.disabled
            rule: self.auth.defaultUser.disabled == oldSelf.auth.defaultUser.disabled
          - fieldPath: .auth.defaultUser
            rule: '[self.auth.defaultUser].all(u, !(u.disabled && has(u.secretRef)) && (!has(u.generate) || u.generate != (u.disabled || has(u.secretRef))))'
          - fieldPath: .tls
            rule: '!has(self.tls) || has(self.tls.secretName) != has(self.tls.issuerRef)'
          - fieldPath: .networking.ipFamilies
            rule: has(self.networking.ipFamilies) == has(oldSelf.networking.ipFamilies) && (!has(self.networking.ipFamilies) || self.networking.ipFamilies == oldSelf.networking.ipFamilies)
          - fieldPath: .networking.clusterDomain
            rule: '!has(self.tls) || !self.tls.bus || (has(self.networking.clusterDomain) ? self.networking.clusterDomain : '''') == (has(oldSelf.networking.clusterDomain) ? oldSelf.networking.clusterDomain : '''')'
          - fieldPath: .persistence.mode
            rule: self.persistence.mode != 'snapshot' || self.shards >= 3 || self.replicasPerShard == 0
          - fieldPath: .shards
            rule: '!has(self.scaleIn) || !has(self.scaleIn.maxStep) || self.scaleIn.maxStep == 0 || oldSelf.shards - self.shards <= self.scaleIn.maxStep'
        status:
          properties:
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
              maxItems: 32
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
            endpoints:
              properties:
                external:
                  items:
                    maxLength: 300
                    type: string
                  maxItems: 3
                  type: array
                passwordKey:
                  default: ''
                  type: string
                passwordSecret:
                  default: ''
                  type: string
                service:
                  default: ''
                  type: string
                tls:
                  type: string
              type: object
            formed:
              default: false
              type: boolean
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
            targetRevision:
              default: ''
              type: string
            templateVersion:
              default: 0
              format: int32
              type: integer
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
      - fieldPath: .spec.storage.size
        rule: '!has(self.spec.storage) || !has(oldSelf.spec.storage) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || (has(oldSelf.status) && has(oldSelf.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(oldSelf.status.volumeSize)) >= 0)'
  served: true
  storage: true
  subresources:
    scale:
      labelSelectorPath: .status.selector
      specReplicasPath: .spec.shards
      statusReplicasPath: .status.shards
    status: {}
