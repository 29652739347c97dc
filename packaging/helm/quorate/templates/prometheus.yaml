{{- include "quorate.prepare" $ }}
{{- $prometheus := .Values.prometheus }}
{{- if $prometheus.podMonitor }}
{{- $user := $prometheus.secret | default (printf "%s-monitor" .name) }}
{{- if not $prometheus.secret }}
---
# The operator takes the name of the user only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ $user) | nindent 2 }}
stringData:
  username: default
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "quorate.metadata" (list $ .name $prometheus.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "quorate.nodeLabels" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      basicAuth:
        username: {name: {{ quote $user }}, key: username}
        password: {name: {{ $prometheus.secret | default (include "quorate.secret" $) | quote }}, key: password}
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        serverName: {{ $.name }}.{{ $.Release.Namespace }}.svc
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
      {{- end }}
      relabelings:
        # The alerts need a job for each shard whose name begins with "quorate".
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_quorate_shard]
          targetLabel: job
          replacement: quorate/{{ .Release.Namespace }}/{{ .name }}/$1
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- if .Values.backup.url }}
        # For the alert QuorateArchiveMissing, in case the archiver never reaches the cluster.
        - {action: replace, targetLabel: archive, replacement: expected}
        {{- end }}
{{- end }}
{{- if $prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (list $ .name $prometheus.labels) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yml" | required "files/alerts.yml is missing; it links to packaging/monitoring" | nindent 2 }}
{{- end }}
