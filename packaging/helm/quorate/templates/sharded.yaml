{{- include "quorate.prepare" $ }}
{{- /* An earlier release would not start with a setting that it does not know. */}}
{{- $version := regexFind "^(0|[1-9][0-9]*)(\\.(0|[1-9][0-9]*)){2}" (.Values.image.tag | toString) | default .Chart.AppVersion }}
{{- $isEarlier := semverCompare (printf "<%s" .Chart.AppVersion) $version }}
# Tells nodes with empty volumes that they are a shard. In the pod itself, the value would restart the first shard when a second is added.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ (printf "%s-sharded" .name)) | nindent 2 }}
{{- if and (gt (int .Values.shards) 1) (not $isEarlier) }}
data: {sharded: "true"}
{{- end }}
