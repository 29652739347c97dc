{{- include "quorate.prepare" $ }}
{{- $first := include "quorate.shard.entry" (list $ 0) }}
{{- $ids := until (int .Values.replicas) | join "," }}

{{- /* Members and shards must leave before its pods are deleted. An upgrade knows what exists now; a rollback does not. */}}
{{- /* A removed node with its old volume is not ready until it is added, and a rolling update would wait for it. */}}
{{- $others := list }}{{ $allNodes := list }}{{ $keepAll := list }}{{ $keepPresent := list }}
{{- range $number := until (int .Values.shards) }}
  {{- $addresses := include "quorate.shard.entry" (list $ $number) }}
  {{- $present := include "quorate.shard.presentReplicas" (list $ $number) }}
  {{- $keep := list "member" "keep" (include "quorate.shard.peers" (list $ $number)) "--connect" $addresses }}
  {{- $keepAll = append $keepAll $keep }}
  {{- if gt (int $present) (int $.Values.replicas) }}
    {{- $keepPresent = append $keepPresent (list "member" "keep" $ids "--connect" $addresses) }}
  {{- else if and (int $present) (lt (int $present) (int $.Values.replicas)) }}
    {{- $keepPresent = append $keepPresent $keep }}
  {{- end }}
  {{- if $number }}{{ $others = append $others $addresses }}{{ end }}
  {{- $allNodes = append $allNodes (include "quorate.shard.clients" (list $ $number)) }}
{{- end }}
{{- $keepShards := concat (list "shard" "keep" "--connect" $first) $others }}
{{- $add := list }}
{{- if $others }}
  {{- /* Restored shards have their slots already, and must not be forced together if keys would be missing. */}}
  {{- $option := ternary "--no-balance" "--force" (eq (len .Values.restore.sources) (int .Values.shards)) }}
  {{- $add = list (concat (list "shard" "add" $option "--connect") $allNodes) }}
{{- end }}

{{- if .offline }}
{{- /* kubectl starts all hooks at once, so one Job does everything. That of an earlier size must not go on. */}}
{{- /* "shard keep" comes last, because restored shards find each other only through "shard add". */}}
{{- $size := printf "shards-%v-replicas-%v" .Values.shards .Values.replicas }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ (printf "%s-size" .name)) | nindent 2 }}
data: { {{- $size }}: wanted}
{{- if not .Values.recover }}
---
{{ include "quorate.job" (dict "root" $ "name" "resize" "hook" "post-install,post-upgrade" "size" $size "commands" (concat $keepAll $add (list $keepShards))) }}
{{- end }}

{{- else }}
{{- if and (include "quorate.shard.restarts" (list $ 0)) (not .Values.skipUpgradeChecks) }}
{{- /* Tries the image and the settings. It refers to no other object, because this upgrade may create that later. */}}
{{- $env := list }}
{{- range include "quorate.shard.env" (list $ 0) | fromYamlArray }}
  {{- if and (hasKey . "value") (not (contains "$(" (toString .value | replace "$$" ""))) }}{{ $env = append $env . }}{{ end }}
{{- end }}
---
{{ include "quorate.job" (dict "root" $ "name" "check" "hook" "pre-upgrade" "weight" -1 "env" (toYaml $env) "commands" (list (list "serve" "--check-config" "--id=0"))) }}
{{- end }}
{{- if include "quorate.shard.presentReplicas" (list $ (int .Values.shards)) | int }}
  {{- $keepPresent = prepend $keepPresent $keepShards }}
{{- end }}
{{- if $keepPresent }}
---
{{ include "quorate.job" (dict "root" $ "name" "resize" "hook" "pre-upgrade" "commands" $keepPresent) }}
{{- end }}
---
{{ include "quorate.job" (dict "root" $ "name" "rollback" "hook" "pre-rollback" "commands" (prepend $keepAll $keepShards)) }}
{{- if $add }}
---
{{ include "quorate.job" (dict "root" $ "name" "shards" "hook" "post-install,post-upgrade" "commands" $add) }}
{{- end }}
{{- end }}

{{- with .Values.recover }}
{{- $id := splitList "-" . | last }}
{{- $set := trimSuffix (printf "-%s" $id) . }}
{{- if not (regexMatch (printf "^%s(-shard[0-9]+)?-[0-6]$" $.name) .) }}
  {{- fail (printf "recover must name a pod of this release, such as %s-0" $.name) }}
{{- else if hasKey $.sets $set }}
  {{- fail (printf "recover is set, but the StatefulSet %s exists. After a recovery, add --set recover=\"\"; for one, see docs/kubernetes.md" $set) }}
{{- else if not (or $.offline (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s" .))) }}
  {{- fail (printf "recover names %s, which has no volume" .) }}
{{- end }}
{{- $recover := list "recover" "--yes" "--data" "/data" "--id" $id }}
---
{{ include "quorate.job" (dict "root" $ "name" "recover" "hook" "pre-install,pre-upgrade" "env" "[]" "commands" (list $recover) "claim" (printf "data-%s" .)) }}
{{- end }}
