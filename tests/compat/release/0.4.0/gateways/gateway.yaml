replicas: 2
revisionHistoryLimit: 2
selector:
  matchLabels:
    app.kubernetes.io/name: holdfast-gateway
    holdfast.dev/cluster: shop
strategy:
  rollingUpdate:
    maxSurge: 25%
    maxUnavailable: 0
  type: RollingUpdate
template:
  metadata:
    annotations:
      config.linkerd.io/skip-inbound-ports: 16379,16380
      config.linkerd.io/skip-outbound-ports: '16379'
      traffic.sidecar.istio.io/excludeInboundPorts: 16379,16380
      traffic.sidecar.istio.io/excludeOutboundPorts: '16379'
    labels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/instance: shop
      app.kubernetes.io/managed-by: holdfast
      app.kubernetes.io/name: holdfast-gateway
      holdfast.dev/cluster: shop
  spec:
    affinity:
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast-gateway
                holdfast.dev/cluster: shop
            topologyKey: kubernetes.io/hostname
          weight: 100
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast-gateway
                holdfast.dev/cluster: shop
            topologyKey: topology.kubernetes.io/zone
          weight: 50
    automountServiceAccountToken: false
    containers:
    - args:
      - gateway
      - --nodes
      - shop-nodes.shop.svc:16379
      - --request-timeout
      - '15'
      - --port
      - '6379'
      - --admin-port
      - '9121'
      - --control-password-file
      - /etc/holdfast-secrets/internal/control-password
      - --maxmemory
      - '268435456'
      - --log-format
      - json
      env: []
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
      name: gateway
      ports:
      - containerPort: 6379
        name: client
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
        limits:
          memory: 512Mi
        requests:
          cpu: 100m
          memory: 64Mi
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
        failureThreshold: 300
        httpGet:
          path: /startupz
          port: metrics
          scheme: HTTP
        periodSeconds: 1
        timeoutSeconds: 5
      volumeMounts:
      - mountPath: /etc/holdfast-secrets/internal
        name: internal
        readOnly: true
    enableServiceLinks: false
    securityContext:
      fsGroup: 65532
      fsGroupChangePolicy: OnRootMismatch
      runAsGroup: 65532
      runAsNonRoot: true
      runAsUser: 65532
      seccompProfile:
        type: RuntimeDefault
    serviceAccountName: shop-node
    terminationGracePeriodSeconds: 35
    volumes:
    - name: internal
      secret:
        defaultMode: 288
        secretName: shop-internal
