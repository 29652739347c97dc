{{- include "quorate.prepare" $ }}
{{- if .Values.backup.url }}
{{- range $number := until (int .Values.shards) }}
{{- $shard := list $ $number }}
{{- $archive := include "quorate.literal" (printf "%s/shard-%d" (trimSuffix "/" $.Values.backup.url) $number) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quorate.shard.metadata" (list $ $number (printf "%s-backup" (include "quorate.shard.name" $shard))) | nindent 2 }}
spec:
  replicas: 1
  # An archive has one writer.
  strategy: {type: Recreate}
  # An archiver that can only read an existing archive passes its probe, and then ends.
  minReadySeconds: 5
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
        {{- with $.Values.backup.secret }}
        - {name: s3-secret, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
      {{- include "quorate.nodeAffinity" $ | nindent 6 }}
      containers:
        - name: backup
          args:
            - backup
            - --follow
            - {{ $archive }}
            - {{ printf "--keep=%s" $.Values.backup.keep | quote }}
            {{- /* A tag such as latest may be that of an earlier release, which would refuse the option. */}}
            {{- $isKnown := regexMatch "^(v?[0-9]+\\.[0-9]+\\.[0-9]+|$)" ($.Values.image.tag | default "" | toString) }}
            {{- if and $.Values.backup.alertAfter $isKnown (include "quorate.isAfter" (list $ "0.7.0")) }}
            - {{ printf "--alert-after=%s" $.Values.backup.alertAfter | quote }}
            {{- end }}
            - --connect={{ include "quorate.shard.clients" $shard }}
          {{- include "quorate.lastingContainer" $ | nindent 10 }}
          {{- with $.Values.backup.secret }}
            - {name: s3-secret, mountPath: /s3, readOnly: true}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources: {{ toJson $.Values.backup.resources }}
          env:
            {{- include "quorate.credentials" $ | nindent 12 }}
            {{- include "quorate.extraEnv" $ | nindent 12 }}
          # The pod is ready when the bucket has an archive. A restart would not help, so the probe never gives up.
          startupProbe:
            exec: {command: [/quorate, archive, list, {{ $archive }}, --until=1]}
            periodSeconds: 5
            timeoutSeconds: 60
            failureThreshold: 100000000
{{- end }}
{{- end }}
