apiVersion: v2
name: holdfast-instance
description: One Redis-compatible cluster and its users, run by the Holdfast operator
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.31.0-0"
annotations:
  artifacthub.io/license: Apache-2.0
