{{- include "quorate.prepare" $ }}
{{- /* Releases up to 0.6.0 do not know the setting, and would not start. */}}
{{- $version := regexFind "^(0|[1-9][0-9]*)(\\.(0|[1-9][0-9]*)){2}" (.Values.image.tag | toString) | default .Chart.AppVersion }}
{{- $isEarlier := semverCompare "<=0.6.0" $version }}
# Tells nodes with empty volumes that they are a shard. In the pod itself, the value would restart the first shard when a second is added.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ (printf "%s-sharded" .name)) | nindent 2 }}
{{- if and (gt (int .Values.shards) 1) (not $isEarlier) }}
data: {sharded: "true"}
{{- end }}
