{{- if .Values.enabled }}
{{- $values := deepCopy (pick .Values "labels" "annotations" "spec" "users") }}
{{- include "holdfast-instance.dropNulls" $values }}
{{- $name := include "holdfast-instance.name" . }}
{{- $own := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service }}
{{- $metadata := dict "name" $name "namespace" .Release.Namespace "labels" (merge $own ($values.labels | default dict)) }}
{{- if .Values.autoscaled }}
{{- with lookup "holdfast.dev/v1alpha1" "RedisCluster" .Release.Namespace $name }}
{{- $_ := set $values.spec "shards" .spec.shards }}
{{- end }}
{{- end }}
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata: {{- merge (pick $values "annotations") $metadata | toYaml | nindent 2 }}
spec: {{- toYaml $values.spec | nindent 2 }}
{{- with pick ($values.annotations | default dict) "helm.sh/resource-policy" }}{{ $_ := set $metadata "annotations" . }}{{ end }}
{{- range $user, $spec := $values.users }}
{{- if not (dig "auth" "redisUsers" "enabled" false $values.spec) }}
{{- fail "`users` needs the cluster's consent: set spec.auth.redisUsers.enabled to true" }}
{{- end }}
{{- if eq (lower ($spec.username | default $user)) "default" }}
{{- fail (printf "users.%s: the user `default` belongs to the cluster; choose another name, or set its password in spec.auth" $user) }}
{{- end }}
---
apiVersion: holdfast.dev/v1alpha1
kind: RedisUser
metadata: {{- merge (dict "name" (printf "%s-%s" $name $user)) $metadata | toYaml | nindent 2 }}
spec: {{- merge $spec (dict "cluster" $name "username" $user) | toYaml | nindent 2 }}
{{- end }}
{{- end }}
