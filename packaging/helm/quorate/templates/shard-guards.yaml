{{- include "quorate.prepare" $ }}
{{- /*
"kubectl apply --prune" would delete a shard before its keys have moved, but prunes nothing after an error. An immutable
ConfigMap cannot become mutable, so these cause an error exactly if "shards" is lower than before.
*/}}
{{- if .offline }}
{{- range $number := untilStep 1 (int (add1 .Values.shards)) 1 }}
{{- $name := printf "%s-delete-this-shard-when-its-keys-have-moved" (include "quorate.shard.name" (list $ $number)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ $name (dict "quorate/shard" (toString $number))) | nindent 2 }}
  annotations: {argocd.argoproj.io/hook: Skip}
immutable: {{ lt $number (int $.Values.shards) }}
{{- end }}
{{- end }}
