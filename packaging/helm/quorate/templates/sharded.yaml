{{- include "quorate.prepare" $ }}
# Tells nodes with empty volumes that they are a shard. In the pod itself, the value would restart the first shard when a second is added.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ (printf "%s-sharded" .name)) | nindent 2 }}
{{- if and (gt (int .Values.shards) 1) (include "quorate.isAfter" (list $ "0.6.0")) }}
data: {sharded: "true"}
{{- end }}
