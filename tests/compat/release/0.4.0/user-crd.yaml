group: holdfast.dev
names:
  kind: RedisUser
  plural: redisusers
  singular: redisuser
scope: Namespaced
versions:
- additionalPrinterColumns:
  - jsonPath: .spec.cluster
    name: Cluster
    type: string
  - jsonPath: .status.conditions[0].status
    name: Ready
    type: string
  - jsonPath: .status.conditions[0].reason
    name: Reason
    type: string
  - jsonPath: .metadata.creationTimestamp
    name: Age
    type: date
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
            rotation:
              default: {}
              properties:
                overlapSeconds:
                  format: int32
                  maximum: 2592000.0
                  minimum: 0.0
                  type: integer
                request:
                  format: int64
                  minimum: 0.0
                  type: integer
                schedule:
                  maxLength: 128
                  type: string
                timeZone:
                  maxLength: 64
                  type: string
              type: object
            rules:
              maxLength: 2048
              type: string
            username:
              maxLength: 64
              pattern: ^[A-Za-z0-9_.-]+$
              type: string
          required:
          - cluster
          - rules
          type: object
        status:
          default:
            observedGeneration: -1
          properties:
            binding:
              properties:
                name:
                  default: ''
                  type: string
              type: object
            conditions:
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
              type: array
            observedGeneration:
              default: 0
              format: int64
              type: integer
            passwordVersion:
              format: int64
              type: integer
            rotationRequest:
              format: int64
              type: integer
            rules:
              type: string
          type: object
      required:
      - spec
      type: object
      x-kubernetes-validations:
      - rule: 'self.spec.cluster == oldSelf.spec.cluster && (has(self.spec.username) ? self.spec.username : '''') == (has(oldSelf.spec.username) ? oldSelf.spec.username : '''')'
  served: true
  storage: true
  subresources:
    status: {}
