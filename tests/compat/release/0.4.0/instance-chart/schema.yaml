$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  annotations:
    additionalProperties:
      type:
      - string
      - 'null'
    type:
    - object
    - 'null'
  autoscaled:
    type: boolean
  enabled:
    type: boolean
  global: {}
  labels:
    additionalProperties:
      type:
      - string
      - 'null'
    type:
    - object
    - 'null'
  name:
    type: string
  spec: {}
  users: {}
required:
- enabled
- spec
