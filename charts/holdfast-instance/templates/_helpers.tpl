{{/* A parent chart passes .Subcharts.ALIAS. Another name would be a new, empty cluster, so this rule must never change. */}}
{{- define "holdfast-instance.name" -}}
{{- $name := .Release.Name }}
{{- if not .Chart.IsRoot }}{{ $name = printf "%s-%s" $name (.Chart.Name | lower | replace "_" "-") }}{{ end }}
{{- if gt (len $name) 40 }}{{ $name = printf "%s-%s" (trunc 31 $name) (sha256sum $name | trunc 8) }}{{ end }}
{{- $name = .Values.name | default $name }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name a RedisCluster: set `name` to at most 40 lower-case letters, digits and hyphens, starting with a letter" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "holdfast-instance.connectionSecret" -}}
{{ include "holdfast-instance.name" . }}-connection
{{- end }}

{{/* Takes (list .Subcharts.ALIAS USER). */}}
{{- define "holdfast-instance.userSecret" -}}
{{- if not (get ((first .).Values.users | default dict) (last .)) }}
{{- fail (printf "%s has no user %q: add it to `users`" (first .).Chart.Name (last .)) }}
{{- end }}
{{- include "holdfast-instance.name" (first .) }}-{{ last . }}-redis-user
{{- end }}

{{/* Helm itself drops a null only where it replaces a default. */}}
{{- define "holdfast-instance.dropNulls" -}}
{{- range $key, $value := . }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $ $key }}
{{- else if kindIs "map" $value }}{{ include "holdfast-instance.dropNulls" $value }}{{ end }}
{{- end }}
{{- end }}
