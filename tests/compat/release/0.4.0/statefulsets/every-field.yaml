persistentVolumeClaimRetentionPolicy:
  whenDeleted: Retain
  whenScaled: Retain
podManagementPolicy: Parallel
replicas: 3
revisionHistoryLimit: 2
selector:
  matchLabels:
    app.kubernetes.io/name: holdfast
    holdfast.dev/cluster: every-field
    holdfast.dev/shard: '0'
serviceName: every-field-nodes
template:
  metadata:
    annotations:
      config.linkerd.io/skip-inbound-ports: 16379,16380
      config.linkerd.io/skip-outbound-ports: '16379'
      example.com/owner: shop
      holdfast.dev/options-at-start: '{"tcp-backlog":"1024"}'
      traffic.sidecar.istio.io/excludeInboundPorts: 16379,16380
      traffic.sidecar.istio.io/excludeOutboundPorts: '16379'
    labels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: every-field
      app.kubernetes.io/managed-by: holdfast
      app.kubernetes.io/name: holdfast
      holdfast.dev/cluster: every-field
      holdfast.dev/revision: 315b06a3407ecc0e
      holdfast.dev/shard: '0'
      team: shop
  spec:
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
          - matchExpressions:
            - key: disk
              operator: In
              values:
              - ssd
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              holdfast.dev/cluster: every-field
              holdfast.dev/shard: '0'
          topologyKey: kubernetes.io/hostname
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              holdfast.dev/cluster: every-field
              holdfast.dev/shard: '0'
          topologyKey: topology.kubernetes.io/zone
        - labelSelector:
            matchLabels:
              app: batch
          topologyKey: rack
    automountServiceAccountToken: true
    containers:
    - args:
      - /etc/holdfast/holdfast.conf
      - --cluster-announce-hostname
      - $(POD_NAME).every-field-nodes.$(POD_NAMESPACE).svc.cluster.example
      - --cluster-announce-ip
      - $(POD_IP)
      - --holdfast-pod-uid
      - $(POD_UID)
      env:
      - name: POD_NAME
        valueFrom:
          fieldRef:
            apiVersion: v1
            fieldPath: metadata.name
      - name: POD_NAMESPACE
        valueFrom:
          fieldRef:
            apiVersion: v1
            fieldPath: metadata.namespace
      - name: POD_IP
        valueFrom:
          fieldRef:
            apiVersion: v1
            fieldPath: status.podIP
      - name: POD_UID
        valueFrom:
          fieldRef:
            apiVersion: v1
            fieldPath: metadata.uid
      - name: TZ
        value: UTC
      envFrom:
      - configMapRef:
          name: environment
      image: registry.example/holdfast/node:pinned
      imagePullPolicy: Always
      livenessProbe:
        failureThreshold: 6
        httpGet:
          path: /livez
          port: metrics
          scheme: HTTP
        periodSeconds: 20
        timeoutSeconds: 5
      name: node
      ports:
      - containerPort: 6379
        name: client
        protocol: TCP
      - containerPort: 6380
        name: client-tls
        protocol: TCP
      - containerPort: 16379
        name: bus
        protocol: TCP
      - containerPort: 16380
        name: control
        protocol: TCP
      - containerPort: 9121
        name: metrics
        protocol: TCP
      readinessProbe:
        failureThreshold: 2
        httpGet:
          path: /readyz
          port: metrics
          scheme: HTTP
        periodSeconds: 2
        timeoutSeconds: 3
      resources:
        limits:
          cpu: '2'
          memory: 2Gi
        requests:
          cpu: 500m
          memory: 2Gi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsGroup: 2000
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      startupProbe:
        failureThreshold: 600
        httpGet:
          path: /startupz
          port: metrics
          scheme: HTTP
        periodSeconds: 1
        timeoutSeconds: 5
      volumeMounts:
      - mountPath: /etc/holdfast
        name: config
        readOnly: true
      - mountPath: /etc/holdfast-secrets/default-user
        name: default-user
        readOnly: true
      - mountPath: /etc/holdfast-secrets/users
        name: users
        readOnly: true
      - mountPath: /etc/holdfast-secrets/internal
        name: internal
        readOnly: true
      - mountPath: /data
        name: data
      - mountPath: /etc/holdfast-tls
        name: tls
        readOnly: true
      - mountPath: /vault
        name: vault
        readOnly: true
    - args:
      - --every
      - 1h
      command:
      - /backup
      env:
      - name: TARGET
        value: bucket
      envFrom:
      - secretRef:
          name: s3
      image: registry.example/backup:1
      name: backup
      resources:
        limits:
          memory: 64Mi
        requests:
          cpu: 10m
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        runAsUser: 2001
        seccompProfile:
          type: RuntimeDefault
      volumeMounts:
      - mountPath: /data
        name: data
        readOnly: true
      - mountPath: /vault
        name: vault
    enableServiceLinks: false
    imagePullSecrets:
    - name: registry
    initContainers:
    - image: registry.example/fetch:1
      name: fetch
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
    nodeSelector:
      pool: redis
    priorityClassName: high
    runtimeClassName: sandbox
    securityContext:
      fsGroup: 2000
      fsGroupChangePolicy: OnRootMismatch
      runAsGroup: 2000
      runAsNonRoot: true
      runAsUser: 2000
      seccompProfile:
        type: RuntimeDefault
      supplementalGroups:
      - 3000
    serviceAccountName: shop
    terminationGracePeriodSeconds: 120
    tolerations:
    - effect: NoExecute
      key: pool
      operator: Equal
      tolerationSeconds: 30
      value: redis
    topologySpreadConstraints:
    - labelSelector:
        matchLabels:
          app.kubernetes.io/name: holdfast
          holdfast.dev/cluster: every-field
      maxSkew: 2
      topologyKey: rack
      whenUnsatisfiable: DoNotSchedule
    volumes:
    - configMap:
        name: every-field-config
      name: config
    - name: default-user
      secret:
        defaultMode: 288
        items:
        - key: default
          path: password
        secretName: passwords
    - name: users
      secret:
        defaultMode: 288
        optional: true
        secretName: every-field-users
    - name: internal
      secret:
        defaultMode: 288
        secretName: every-field-internal
    - name: tls
      secret:
        defaultMode: 288
        secretName: certificate
    - emptyDir:
        medium: Memory
      name: vault
updateStrategy:
  type: OnDelete
volumeClaimTemplates:
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: data
  spec:
    accessModes:
    - ReadWriteOnce
    resources:
      requests:
        storage: 10Gi
    storageClassName: fast
