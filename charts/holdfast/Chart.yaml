apiVersion: v2
name: holdfast
description: A Kubernetes operator for Redis Cluster with online scaling, rolling updates and automatic failover
type: application
version: 0.5.0
# The default tag of the operator and node images.
appVersion: "0.5.0"
kubeVersion: ">=1.31.0-0"
keywords: [redis, redis-cluster, operator, cache, database]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
