apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list $ .Release.Name) | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  # Only the first shard: the nodes of a new shard are ready before it is added, and must get no writes until then.
  selector:
    {{- include "quorate.shard.labels" (list $ 0) | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
