$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
if:
  properties:
    clusterWide:
      const: true
  required:
  - clusterWide
properties:
  affinity:
    type: object
  certificates:
    additionalProperties: false
    properties:
      allowedClusterIssuers:
        items:
          pattern: ^(\*|[A-Za-z0-9./-]+)$
          type: string
        type: array
      allowedNames:
        items:
          pattern: ^(\*|(\*\.)?[^*,]+)$
          type: string
        type: array
    type: object
  clusterWide:
    type: boolean
  crds:
    additionalProperties: false
    properties:
      install:
        type: boolean
    type: object
  extraArgs:
    items:
      type: string
    type: array
  fleetUpdates:
    additionalProperties: false
    properties:
      acceptChanges:
        pattern: ^([^:, ]+:[^:, ]+(,[^:, ]+:[^:, ]+)*)?$
        type: string
      enabled:
        type: boolean
      maxConcurrent:
        maximum: 100
        minimum: 1
        type: integer
      minReadySeconds:
        maximum: 604800
        minimum: 0
        type: integer
      timeZone:
        type: string
      timeoutSeconds:
        maximum: 604800
        minimum: 1
        type: integer
      window:
        pattern: ^(|@.+|\S+( +\S+){4})$
        type: string
      windowMinutes:
        maximum: 44640
        minimum: 1
        type: integer
    type: object
  fullnameOverride:
    type: string
  global:
    type: object
  image:
    additionalProperties: false
    properties:
      digest:
        pattern: ^(|sha256:[0-9a-f]{64})$
        type: string
      pullPolicy:
        enum:
        - IfNotPresent
        - Always
        - Never
      repository:
        minLength: 1
        type: string
      tag:
        type: string
    required:
    - repository
    type: object
  imagePullSecrets:
    items:
      properties:
        name:
          minLength: 1
          type: string
      required:
      - name
      type: object
    type: array
  leaderElection:
    additionalProperties: false
    properties:
      leaseDurationSeconds:
        maximum: 300
        minimum: 3
        type: integer
      renewDeadlineSeconds:
        maximum: 299
        minimum: 2
        type: integer
      retryPeriodSeconds:
        maximum: 60
        minimum: 1
        type: integer
    type: object
  logging:
    additionalProperties: false
    properties:
      format:
        enum:
        - json
        - text
      level:
        minLength: 1
        type: string
    type: object
  metrics:
    additionalProperties: false
    properties:
      alerts:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          labels:
            type: object
        type: object
      dashboard:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          labels:
            type: object
        type: object
      podMonitor:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          interval:
            pattern: ^[0-9]+(ms|s|m)$
            type: string
          job:
            type: string
          labels:
            type: object
        type: object
      service:
        type: boolean
      serviceMonitor:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          interval:
            pattern: ^[0-9]+(ms|s|m)$
            type: string
          labels:
            type: object
        type: object
    type: object
  nameOverride:
    type: string
  networkPolicy:
    additionalProperties: false
    properties:
      enabled:
        type: boolean
    type: object
  nodeAccess:
    enum:
    - true
    - false
    - auto
  nodeImage:
    additionalProperties: false
    properties:
      repository:
        minLength: 1
        type: string
      tag:
        type: string
    required:
    - repository
    type: object
  nodeSelector:
    type: object
  openshift:
    enum:
    - true
    - false
    - auto
  podAnnotations:
    type: object
  podDisruptionBudget:
    additionalProperties: false
    properties:
      enabled:
        type: boolean
    type: object
  podLabels:
    type: object
  priorityClassName:
    type: string
  replicas:
    maximum: 9
    minimum: 0
    type: integer
  resources:
    type: object
  serviceAccount:
    additionalProperties: false
    properties:
      annotations:
        type: object
      create:
        type: boolean
      name:
        type: string
    type: object
  tolerations:
    type: array
  userRoles:
    enum:
    - true
    - false
    - auto
  watchNamespaces:
    items:
      pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$
      type: string
    type: array
    uniqueItems: true
then:
  properties:
    watchNamespaces:
      maxItems: 0
type: object
