{{- include "quorate.prepare" $ }}
{{- if .Values.backup.url }}
{{- range $number := until (int .Values.shards) }}
{{- $shard := list $ $number }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quorate.shard.metadata" (list $ $number (printf "%s-backup" (include "quorate.shard.name" $shard))) | nindent 2 }}
spec:
  replicas: 1
  # An archive has one writer.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "quorate.labels" $ | nindent 6 }}
      app.kubernetes.io/component: backup
      quorate/shard: {{ quote $number }}
  template:
    metadata:
      labels: {{ include "quorate.podLabels" (list $ (dict "app.kubernetes.io/component" "backup" "quorate/shard" (toString $number))) }}
    spec:
      {{- include "quorate.lastingPod" $ | nindent 6 }}
      {{- include "quorate.nodeAffinity" $ | nindent 6 }}
      containers:
        - name: backup
          args:
            - backup
            - --follow
            - {{ include "quorate.literal" (printf "%s/shard-%d" (trimSuffix "/" $.Values.backup.url) $number) }}
            - {{ printf "--keep=%s" $.Values.backup.keep | quote }}
            - --connect={{ include "quorate.shard.clients" $shard }}
          {{- include "quorate.lastingContainer" $ | nindent 10 }}
          resources: {{ toJson $.Values.backup.resources }}
          env:
            {{- include "quorate.credentials" $ | nindent 12 }}
            {{- include "quorate.extraEnv" $ | nindent 12 }}
          envFrom:
            - secretRef: {name: {{ quote $.Values.backup.secret }}}
{{- end }}
{{- end }}
