{{- include "quorate.prepare" $ }}
{{/* Refuses what values.schema.json cannot express, or cannot explain. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" .name) }}
  {{- fail (printf "%s begins the names of Services: set fullnameOverride to a letter, and up to 39 more letters, digits and dashes" .name) }}
{{- end }}
{{- range $name, $set := .sets }}
  {{- if and (eq (get $set.spec.selector.matchLabels "quorate/shard") "0") (ne $name $.name) }}
    {{- fail (printf "with the name %s, the nodes would start with empty volumes. Set fullnameOverride=%s" $.name $name) }}
  {{- end }}
{{- end }}
{{- if and (.Values.etcd).enabled (or (gt (int .Values.shards) 1) (hasKey .Values.settings "etcd")) }}
  {{- fail "etcd.enabled works only with one shard, and without settings.etcd" }}
{{- end }}
{{- if and (gt (int .Values.shards) 1) (not .Values.clientsUseClusterMode) }}
  {{- fail "with more than one shard, clients without cluster mode fail with MOVED. When all use it, set clientsUseClusterMode=true" }}
{{- end }}
{{- $mayHaveRole := or (include "quorate.account" $) (contains "AWS_" (include "quorate.extraEnv" $)) }}
{{- if and .Values.backup.url (not .Values.backup.secret) (not $mayHaveRole) }}
  {{- fail "backup.url needs backup.secret, a Secret with the AWS_ variables, or a serviceAccount with a role" }}
{{- end }}
{{- with .Values.restore }}
  {{- if and .sources (not .secret) (not $mayHaveRole) }}
    {{- fail "restore.sources needs restore.secret, a Secret with the AWS_ variables, or a serviceAccount with a role" }}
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
{{- with get .sets .name }}
  {{- if ne (dig "metadata" "annotations" "quorate/scheme" "" . | default (include "quorate.scheme" $)) (include "quorate.scheme" $) }}
    {{- fail "nodes with and without TLS cannot reach each other. First stop all of them: delete the StatefulSets, which keeps the volumes" }}
  {{- end }}
{{- end }}
{{- if .Values.skipUpgradeChecks }}
{{- else if .offline }}
  {{- include "quorate.checkSettings" $ }}
{{- else }}
  {{- /* A rolling update begins with the last pod, and does not look at those before it. */}}
  {{- range $number := until (int .Values.shards) }}
    {{- $shard := list $ $number }}{{ $count := include "quorate.shard.presentReplicas" $shard | int }}
    {{- $ready := 0 }}{{ $down := "" }}{{ $overlooked := "" }}
    {{- range $id := until $count }}
      {{- $name := printf "%s-%d" (include "quorate.shard.name" $shard) $id }}
      {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}{{ $isReady := false }}
      {{- range ($pod.status).conditions }}
        {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $isReady = true }}{{ end }}
      {{- end }}
      {{- if $isReady }}{{ $ready = add1 $ready }}{{ $overlooked = $down }}{{ else }}{{ $down = $name }}{{ end }}
    {{- end }}
    {{- if and $overlooked (eq $ready (add1 (div $count 2))) (include "quorate.shard.restarts" $shard) }}
      {{- fail (printf "%s is not ready, so a restart would cost the majority. Wait for it, or set skipUpgradeChecks=true" $overlooked) }}
    {{- end }}
  {{- end }}
{{- end }}
