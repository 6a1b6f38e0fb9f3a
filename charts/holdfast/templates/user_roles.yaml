{{- if eq (include "holdfast.userRoles" .) "true" }}
{{- $name := printf "%s-%s" (include "holdfast.fullname" .) .Release.Namespace }}
# Kubernetes adds these rules to its built-in roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [holdfast.dev]
    resources: [redisclusters, redisclusters/status, redisclusters/scale, redisbackups, redisusers]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [holdfast.dev]
    resources: [redisclusters, redisbackups, redisusers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [holdfast.dev]
    resources: [redisclusters/scale]
    verbs: [update, patch]
---
# An admin can grant only permissions that it holds, and an operator needs these.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-admin
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [holdfast.dev]
    resources: [redisclusters/status, redisclusters/finalizers, redisbackups/status, redisusers/status]
    verbs: [update, patch]
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
{{- end }}
