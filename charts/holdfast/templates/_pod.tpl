{{/* Whether Node objects may be read: "true" or "false". */}}
{{- define "holdfast.nodeAccess" -}}
{{- ternary .Values.clusterWide .Values.nodeAccess (eq (toString .Values.nodeAccess) "auto") -}}
{{- end -}}

{{/*
Settings with the values true, false and auto, each as "true" or "false". A value is absent after
`helm upgrade --reuse-values` from a chart that did not have it, and then counts as auto.
*/}}
{{- define "holdfast.userRoles" -}}
{{- ternary .Values.userRoles .Values.crds.install (kindIs "bool" .Values.userRoles) -}}
{{- end -}}

{{- define "holdfast.openshift" -}}
{{- $detected := .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- ternary .Values.openshift $detected (kindIs "bool" .Values.openshift) -}}
{{- end -}}

{{/*
Annotations of the operator's pods. The nodes keep their control port out of the mesh, so an injected
proxy must not wrap connections to it in TLS. Ports from podAnnotations are kept.
*/}}
{{- define "holdfast.podAnnotations" -}}
{{- $all := deepCopy (.Values.podAnnotations | default dict) -}}
{{- range list "traffic.sidecar.istio.io/excludeOutboundPorts" "config.linkerd.io/skip-outbound-ports" -}}
{{- $ports := get $all . | toString | splitList "," | compact -}}
{{- $_ := set $all . (append $ports "16380" | uniq | join ",") -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* The only checkov check that is skipped; see docs/security-model.md. */}}
{{- define "holdfast.needsToken" -}}
checkov.io/skip1: CKV_K8S_38=an operator works through the API server
{{- end -}}

{{/* Arguments, pod spec and container spec shared by the Deployment and the chart's test. */}}
{{- define "holdfast.args" -}}
{{- if .Values.clusterWide }}
- --all-namespaces
{{- else }}
{{- range default (list .Release.Namespace) .Values.watchNamespaces }}
- --watch-namespace={{ . }}
{{- end }}
{{- end }}
- --node-image={{ include "holdfast.nodeImage" . }}
{{- if hasKey .Values "defaultMemoryLimit" }}
- --default-memory-limit={{ .Values.defaultMemoryLimit }}
{{- end }}
- --lease-name={{ include "holdfast.fullname" . }}
- --lease-namespace={{ .Release.Namespace }}
- --lease-duration-seconds={{ .Values.leaderElection.leaseDurationSeconds }}
- --renew-deadline-seconds={{ .Values.leaderElection.renewDeadlineSeconds }}
- --retry-period-seconds={{ .Values.leaderElection.retryPeriodSeconds }}
- --node-access={{ include "holdfast.nodeAccess" . }}
{{- if kindIs "bool" .Values.openshift }}
- --openshift={{ .Values.openshift }}
{{- end }}
{{- $fleet := .Values.fleetUpdates | default dict }}
{{- if $fleet.enabled }}
- --fleet-updates
{{- end }}
{{- /* These two also apply to the updates that go on after they were turned off. */}}
{{- $defaults := dict "minReadySeconds" "60" "timeoutSeconds" "1800" }}
{{- range $name, $value := omit $fleet "enabled" }}
{{- if and (or $fleet.enabled (hasKey $defaults $name)) (ne (toString $value) (get $defaults $name)) }}
- {{ printf "--fleet-%s=%v" (kebabcase $name) $value | quote }}
{{- end }}
{{- end }}
{{- $certificates := .Values.certificates | default dict }}
{{- range $flag, $list := dict "cluster-issuers" $certificates.allowedClusterIssuers "certificate-names" $certificates.allowedNames }}
{{- if and (kindIs "slice" $list) (not (has "*" $list)) }}
- {{ printf "--allowed-%s=%s" $flag (join "," $list) | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "holdfast.pod" -}}
serviceAccountName: {{ include "holdfast.serviceAccount" . }}
automountServiceAccountToken: true
terminationGracePeriodSeconds: 15
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  {{- if ne (include "holdfast.openshift" .) "true" }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "holdfast.container" -}}
image: {{ include "holdfast.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  runAsNonRoot: true
  {{- if ne (include "holdfast.openshift" .) "true" }}
  runAsUser: 65532
  {{- end }}
  capabilities:
    drop: [ALL]
  seccompProfile:
    type: RuntimeDefault
{{- end -}}
