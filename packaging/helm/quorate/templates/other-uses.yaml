{{- include "quorate.prepare" $ }}
{{- /*
Refuses two uses of this chart in one release that have a name or the labels of their pods in common. A chart cannot see the values of
another one, but all of them share .Release. So each use records there what it takes.
*/}}
{{- if not (hasKey .Release "quorateUses") }}{{ $_ := set .Release "quorateUses" dict }}{{ end }}
{{- $path := .Template.BasePath | trimSuffix "/templates" | splitList "/charts/" | rest | join "." }}
{{- $use := dict "path" $path "name" .name }}

{{- $taken := list }}
{{- range $number := until (int .Values.shards) }}
  {{- $name := include "quorate.shard.name" (list $ $number) }}
  {{- $taken = append $taken (printf "the name %s" $name) }}
  {{- range until (int $.Values.replicas) }}{{ $taken = append $taken (printf "the name %s-%d" $name .) }}{{ end }}
{{- end }}
{{- $taken = append $taken (printf "the label app.kubernetes.io/name=%s" (get (include "quorate.labels" $ | fromYaml) "app.kubernetes.io/name")) }}

{{- range $item := $taken }}
  {{- $other := get $.Release.quorateUses $item | default $use }}
  {{- if ne $other.path $path }}
    {{- $problem := printf "%s and %s would share their nodes, because both have %s." $path $other.path $item }}
    {{- $remedy := printf "Set %s.nameOverride and %s.nameOverride to different names." $path $other.path }}
    {{- $values := printf "%s.fullnameOverride=%s or %s.fullnameOverride=%s" $path $.name $other.path $other.name }}
    {{- fail (printf "%s %s Another name starts with empty volumes: if the release exists, the one that keeps its data needs %s instead" $problem $remedy $values) }}
  {{- end }}
  {{- $_ := set $.Release.quorateUses $item $use }}
{{- end }}
