{{- if .Values.metrics.podMonitor.enabled }}
# Scrapes the nodes of all clusters that this operator manages.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "holdfast.fullname" . }}-nodes
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchExpressions:
      - {key: holdfast.dev/cluster, operator: Exists}
      - {key: holdfast.dev/shard, operator: Exists}
  namespaceSelector:
    {{- if .Values.clusterWide }}
    any: true
    {{- else }}
    matchNames:
      {{- default (list .Release.Namespace) .Values.watchNamespaces | toYaml | nindent 6 }}
    {{- end }}
  podTargetLabels: [holdfast.dev/cluster, holdfast.dev/shard]
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
      {{- with .Values.metrics.podMonitor.job }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote . }}}
      {{- end }}
---
# Scrapes the gateways. They have a job of their own, because they lack the metrics of a node.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "holdfast.fullname" . }}-gateways
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast-gateway}
  namespaceSelector:
    {{- if .Values.clusterWide }}
    any: true
    {{- else }}
    matchNames:
      {{- default (list .Release.Namespace) .Values.watchNamespaces | toYaml | nindent 6 }}
    {{- end }}
  podTargetLabels: [holdfast.dev/cluster]
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
{{- if .Values.metrics.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "holdfast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.metrics.alerts.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.fullname" . }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.metrics.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  holdfast-cluster.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
