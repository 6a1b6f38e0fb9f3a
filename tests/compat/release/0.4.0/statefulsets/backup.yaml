persistentVolumeClaimRetentionPolicy:
  whenDeleted: Retain
  whenScaled: Retain
podManagementPolicy: Parallel
replicas: 2
revisionHistoryLimit: 2
selector:
  matchLabels:
    app.kubernetes.io/name: holdfast
    holdfast.dev/cluster: orders
    holdfast.dev/shard: '0'
serviceName: orders-nodes
template:
  metadata:
    annotations:
      config.linkerd.io/skip-inbound-ports: 16379,16380
      config.linkerd.io/skip-outbound-ports: '16379'
      traffic.sidecar.istio.io/excludeInboundPorts: 16379,16380
      traffic.sidecar.istio.io/excludeOutboundPorts: '16379'
    labels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: orders
      app.kubernetes.io/managed-by: holdfast
      app.kubernetes.io/name: holdfast
      holdfast.dev/cluster: orders
      holdfast.dev/revision: f329523f8f6043a2
      holdfast.dev/shard: '0'
  spec:
    affinity:
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast
                holdfast.dev/cluster: orders
                holdfast.dev/shard: '0'
            topologyKey: kubernetes.io/hostname
          weight: 100
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast
                holdfast.dev/cluster: orders
                holdfast.dev/shard: '0'
            topologyKey: topology.kubernetes.io/zone
          weight: 50
    automountServiceAccountToken: false
    containers:
    - args:
      - /etc/holdfast/holdfast.conf
      - --cluster-announce-hostname
      - $(POD_NAME).orders-nodes.$(POD_NAMESPACE).svc.cluster.local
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
      image: holdfast/node:recorded
      imagePullPolicy: IfNotPresent
      livenessProbe:
        failureThreshold: 6
        httpGet:
          path: /livez
          port: metrics
          scheme: HTTP
        periodSeconds: 10
        timeoutSeconds: 5
      name: node
      ports:
      - containerPort: 6379
        name: client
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
        timeoutSeconds: 2
      resources:
        limits: {}
        requests: {}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      startupProbe:
        failureThreshold: 86400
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
    enableServiceLinks: false
    securityContext:
      fsGroup: 65532
      fsGroupChangePolicy: OnRootMismatch
      runAsGroup: 65532
      runAsNonRoot: true
      runAsUser: 65532
      seccompProfile:
        type: RuntimeDefault
    serviceAccountName: orders-node
    terminationGracePeriodSeconds: 60
    topologySpreadConstraints:
    - labelSelector:
        matchLabels:
          app.kubernetes.io/name: holdfast
          holdfast.dev/cluster: orders
      maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
    volumes:
    - configMap:
        name: orders-config
      name: config
    - name: default-user
      secret:
        defaultMode: 288
        items:
        - key: password
          path: password
        secretName: orders-default-user
    - name: users
      secret:
        defaultMode: 288
        optional: true
        secretName: orders-users
    - name: internal
      secret:
        defaultMode: 288
        secretName: orders-internal
    - emptyDir: {}
      name: data
updateStrategy:
  type: OnDelete
