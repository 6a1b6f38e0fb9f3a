minReadySeconds: 20
replicas: 3
revisionHistoryLimit: 2
selector:
  matchLabels:
    app.kubernetes.io/name: holdfast-gateway
    holdfast.dev/cluster: every-field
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
      example.com/owner: shop
      proxy.istio.io/config: 'terminationDrainDuration: 40s'
      traffic.sidecar.istio.io/excludeInboundPorts: 16379,16380
      traffic.sidecar.istio.io/excludeOutboundPorts: '16379'
    labels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/instance: every-field
      app.kubernetes.io/managed-by: holdfast
      app.kubernetes.io/name: holdfast-gateway
      holdfast.dev/cluster: every-field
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
        preferredDuringSchedulingIgnoredDuringExecution:
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast-gateway
                holdfast.dev/cluster: every-field
            topologyKey: kubernetes.io/hostname
          weight: 100
        - podAffinityTerm:
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: holdfast-gateway
                holdfast.dev/cluster: every-field
            topologyKey: topology.kubernetes.io/zone
          weight: 50
    automountServiceAccountToken: true
    containers:
    - args:
      - gateway
      - --nodes
      - every-field-nodes.shop.svc:16379
      - --request-timeout
      - '30'
      - --timeout
      - '600'
      - --maxclients
      - '5000'
      - --drain-delay
      - '20'
      - --drain-timeout
      - '40'
      - --split-transactions
      - yes
      - --close-on-failure
      - yes
      - --port
      - '6379'
      - --tls-port
      - '6380'
      - --tls-cert-file
      - /etc/holdfast-tls/tls.crt
      - --tls-key-file
      - /etc/holdfast-tls/tls.key
      - --tls-ca-cert-file
      - /etc/holdfast-tls/ca.crt
      - --tls-auth-clients
      - yes
      - --tls-cluster
      - yes
      - --admin-port
      - '9121'
      - --control-password-file
      - /etc/holdfast-secrets/internal/control-password
      - --maxmemory
      - '536870912'
      - --log-format
      - json
      env: []
      image: registry.example/holdfast/node:pinned
      imagePullPolicy: Always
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
      - containerPort: 6380
        name: client-tls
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
          memory: 1Gi
        requests:
          cpu: 20m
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
      - mountPath: /etc/holdfast-tls
        name: tls
        readOnly: true
    enableServiceLinks: false
    imagePullSecrets:
    - name: registry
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
    terminationGracePeriodSeconds: 50
    tolerations:
    - effect: NoExecute
      key: pool
      operator: Equal
      tolerationSeconds: 30
      value: redis
    volumes:
    - name: internal
      secret:
        defaultMode: 288
        secretName: every-field-internal
    - name: tls
      secret:
        defaultMode: 288
        secretName: certificate
