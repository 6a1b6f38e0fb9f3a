group: holdfast.dev
names:
  kind: RedisBackup
  plural: redisbackups
  singular: redisbackup
scope: Namespaced
versions:
- additionalPrinterColumns:
  - jsonPath: .spec.cluster
    name: Cluster
    type: string
  - jsonPath: .status.phase
    name: Status
    type: string
  - jsonPath: .status.progress.percent
    name: Percent
    type: integer
  - jsonPath: .status.sizeBytes
    name: Bytes
    type: integer
  - jsonPath: .status.kept
    name: Kept
    priority: 1
    type: boolean
  - jsonPath: .metadata.creationTimestamp
    name: Age
    type: date
  - jsonPath: .status.message
    name: Message
    priority: 1
    type: string
  name: v1alpha1
  schema:
    openAPIV3Schema:
      properties:
        spec:
          properties:
            cluster:
              maxLength: 40
              minLength: 1
              type: string
          required:
          - cluster
          type: object
        status:
          default:
            message: waiting for the operator to find the cluster
            phase: Pending
          properties:
            completedAt:
              type: string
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
            directory:
              type: string
            failedAt:
              type: string
            kept:
              type: boolean
            message:
              default: ''
              type: string
            phase:
              default: Pending
              enum:
              - Pending
              - Running
              - Completed
              - Failed
              - Expired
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
            reason:
              type: string
            refusal:
              type: string
            sizeBytes:
              format: int64
              type: integer
            startedAt:
              type: string
            verification:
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
          type: object
      required:
      - spec
      type: object
      x-kubernetes-validations:
      - rule: self.spec == oldSelf.spec
  served: true
  storage: true
  subresources:
    status: {}
