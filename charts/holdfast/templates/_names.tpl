{{/* Name of the chart, as a label. */}}
{{- define "holdfast.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Base name of the chart's objects: the release name, plus the chart name unless it contains it. */}}
{{- define "holdfast.fullname" -}}
{{- $name := include "holdfast.name" . -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* Selector for the operator's pods. It must not match the clusters' pods. */}}
{{- define "holdfast.selector" -}}
app.kubernetes.io/name: {{ include "holdfast.name" . }}-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Labels of every object of the chart. */}}
{{- define "holdfast.labels" -}}
{{ include "holdfast.selector" . }}
app.kubernetes.io/component: operator
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* Name of the ServiceAccount in use. */}}
{{- define "holdfast.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "holdfast.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- required "serviceAccount.name is required when serviceAccount.create is false" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* Image of the operator. */}}
{{- define "holdfast.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{/* Image of the nodes. */}}
{{- define "holdfast.nodeImage" -}}
{{- printf "%s:%s" .Values.nodeImage.repository (default .Chart.AppVersion .Values.nodeImage.tag) -}}
{{- end -}}

{{/* The operator's permissions in a watched namespace. It cannot list Secrets, exec, or create pods. */}}
{{- define "holdfast.rules" -}}
- apiGroups: [holdfast.dev]
  resources: [redisclusters]
  verbs: [list, watch, patch]
- apiGroups: [holdfast.dev]
  resources: [redisclusters/status, redisbackups/status, redisusers/status]
  verbs: [patch]
- apiGroups: [holdfast.dev]
  resources: [redisbackups]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [holdfast.dev]
  resources: [redisusers]
  verbs: [list, watch]
# Required to set blockOwnerDeletion when OwnerReferencesPermissionEnforcement is enabled.
- apiGroups: [holdfast.dev]
  resources: [redisclusters/finalizers]
  verbs: [update]
# That plugin also requires delete on every kind whose owner deletionPolicy changes.
- apiGroups: [apps]
  resources: [statefulsets, deployments]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services, configmaps, serviceaccounts]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [list, watch, create, patch, delete]
# StatefulSets create the pods. The operator deletes a pod to replace it, and labels it with its role.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch, delete]
# Without it, a change of spec.resources replaces the pods.
- apiGroups: [""]
  resources: [pods/resize]
  verbs: [patch]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
# Listed once for a new cluster: their default memory limit goes before the operator's.
- apiGroups: [""]
  resources: [limitranges]
  verbs: [list]
# Read by name, never listed; the users Secret is updated when the users change.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch, delete]
# For clusters with tls.issuerRef or monitoring.podMonitor; read by name.
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
# Listed only for a stuck pod, claim or StatefulSet, to report the cause in the status.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [list, create, patch]
{{- end -}}
