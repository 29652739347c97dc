{{- include "quorate.prepare" $ }}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (list $ .name) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate.nodeLabels" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 16379}]
      from:
        - podSelector:
            matchLabels:
              {{- include "quorate.nodeLabels" $ | nindent 14 }}
    # The hooks and the archivers.
    - ports: [{port: 6379}]
      from:
        - podSelector:
            matchLabels:
              {{- include "quorate.labels" $ | nindent 14 }}
    - ports: [{port: 6379}{{ if (.Values.etcd).enabled }}, {port: 2379}{{ end }}]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{port: 7379}]
      {{- with .Values.networkPolicy.monitors }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
