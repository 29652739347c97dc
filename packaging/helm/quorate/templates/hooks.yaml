{{- $first := include "quorate.shard.entry" (list $ 0) }}
{{- $ids := until (int .Values.replicas) | join "," }}

{{- /* Members and shards must leave before its pods are deleted. An upgrade knows what exists now; a rollback does not. */}}
{{- $others := list }}{{ $allNodes := list }}{{ $keepAll := list }}{{ $keepPresent := list }}
{{- range $number := until (int .Values.shards) }}
  {{- $addresses := include "quorate.shard.entry" (list $ $number) }}
  {{- $present := include "quorate.shard.presentReplicas" (list $ $number) }}
  {{- $keep := list "member" "keep" $ids "--connect" $addresses }}
  {{- $keepAll = append $keepAll $keep }}
  {{- if gt (int $present) (int $.Values.replicas) }}{{ $keepPresent = append $keepPresent $keep }}{{ end }}
  {{- if $number }}{{ $others = append $others $addresses }}{{ end }}
  {{- $allNodes = append $allNodes (include "quorate.shard.clients" (list $ $number)) }}
{{- end }}
{{- $keepShards := concat (list "shard" "keep" "--connect" $first) $others }}
{{- if include "quorate.shard.presentReplicas" (list $ (int .Values.shards)) }}
  {{- $keepPresent = prepend $keepPresent $keepShards }}
{{- end }}
{{- if $keepPresent }}
---
{{ include "quorate.job" (dict "root" $ "name" "shrink" "hook" "pre-upgrade" "commands" $keepPresent) }}
{{- end }}
---
{{ include "quorate.job" (dict "root" $ "name" "rollback" "hook" "pre-rollback" "commands" (prepend $keepAll $keepShards)) }}

{{- if $others }}
{{- /* Restored shards have their slots already, and must not be forced together if keys would be missing. */}}
{{- $option := ternary "--no-balance" "--force" (eq (len .Values.restore.sources) (int .Values.shards)) }}
{{- $add := concat (list "shard" "add" $option "--connect") $allNodes }}
---
{{ include "quorate.job" (dict "root" $ "name" "shards" "hook" "post-install,post-upgrade" "commands" (list $add)) }}
{{- end }}

{{- with .Values.recover }}
{{- $id := splitList "-" . | last }}
{{- $set := trimSuffix (printf "-%s" $id) . }}
{{- if not (regexMatch (printf "^%s(-shard[0-9]+)?-[0-6]$" $.Release.Name) .) }}
  {{- fail (printf "recover must name a pod of this release, such as %s-0" $.Release.Name) }}
{{- else if lookup "apps/v1" "StatefulSet" $.Release.Namespace $set }}
  {{- fail (printf "recover is set, but the StatefulSet %s exists. After a recovery, add --set recover=\"\"; for one, see docs/kubernetes.md" $set) }}
{{- else if not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s" .)) }}
  {{- fail (printf "recover names %s, which has no volume" .) }}
{{- end }}
{{- $recover := list "recover" "--yes" "--data" "/data" "--id" $id }}
---
{{ include "quorate.job" (dict "root" $ "name" "recover" "hook" "pre-install,pre-upgrade" "commands" (list $recover) "claim" (printf "data-%s" .)) }}
{{- end }}
