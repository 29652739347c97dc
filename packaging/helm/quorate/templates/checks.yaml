{{/* Refuses what values.schema.json cannot express, or cannot explain. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" .Release.Name) }}
  {{- fail "the name of the release begins the names of Services: use a letter, and up to 39 more letters, digits and dashes" }}
{{- end }}
{{- if and (gt (int .Values.shards) 1) (not .Values.clientsUseClusterMode) }}
  {{- fail "with more than one shard, clients without cluster mode fail with MOVED. When all use it, set clientsUseClusterMode=true" }}
{{- end }}
{{- if and .Values.backup.url (not .Values.backup.secret) }}
  {{- fail "backup.url needs backup.secret, a Secret with the AWS_ variables" }}
{{- end }}
{{- with .Values.restore }}
  {{- if and .sources (not .secret) }}
    {{- fail "restore.sources needs restore.secret, a Secret with the AWS_ variables" }}
  {{- end }}
  {{- if and .until (not .sources) }}
    {{- fail "restore.until needs restore.sources" }}
  {{- end }}
  {{- if and .sources $.Release.IsInstall (ne (len .sources) (int $.Values.shards)) }}
    {{- fail "restore.sources must have one address for each shard" }}
  {{- end }}
  {{- range .sources }}
    {{- if and $.Values.backup.url (hasPrefix (printf "%s/shard-" (trimSuffix "/" $.Values.backup.url)) .) }}
      {{- fail "an archive belongs to one cluster, and a restore creates a new one: choose another backup.url" }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- if ne (dig "metadata" "annotations" "quorate/scheme" "" . | default (include "quorate.scheme" $)) (include "quorate.scheme" $) }}
    {{- fail "nodes with and without TLS cannot reach each other. First stop all of them: delete the StatefulSets, which keeps the volumes" }}
  {{- end }}
{{- end }}
