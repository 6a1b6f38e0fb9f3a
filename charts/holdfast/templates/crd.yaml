{{- if .Values.crds.install }}
{{- /* This is a template because Helm never upgrades files in crds/. */}}
{{- range list "redisclusters" "redisbackups" "redisusers" }}
{{- $crd := $.Files.Get (printf "files/%s.yaml" .) | fromYaml }}
{{- $_ := set $crd.metadata "labels" (include "holdfast.labels" $ | fromYaml) }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
