{{- if .Values.metrics.service }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.fullname" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 8080
      targetPort: http
      protocol: TCP
{{- end }}
{{- if .Values.metrics.serviceMonitor.enabled }}
{{- if not .Values.metrics.service }}
{{- fail "metrics.serviceMonitor.enabled requires metrics.service; set it to true" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "holdfast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      # Keep the namespace label of the RedisCluster instead of the operator's.
      honorLabels: true
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- end }}
