{{/*
A Job that runs commands one after the other. It takes a dict:
  root, name, commands   $, the end of its name, and a list of arguments for each command
  hook, weight           the events at which Helm runs it, and its place among their hooks
  env                    its variables, in YAML. Without them, it gets the credentials of the nodes
  claim                  a volume for /data. With it, the Job has the resources of a node
  account                a ServiceAccount whose token it gets
  size                   offline: a key of the ConfigMap NAME-size, without which no command starts
*/}}
{{- define "quorate.job" -}}
{{- $name := printf "%s-%s" .root.name .name }}{{ $pod := include "quorate.job.pod" . }}
{{- /* kubectl cannot change the pod of a Job. */}}
{{- if .root.offline }}{{ $name = printf "%s-%s" $name (sha256sum $pod | trunc 8) }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list .root $name (dict "quorate/job" .name)) | nindent 2 }}
  {{- with .hook }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-weight: {{ $.weight | default 0 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
spec:
  {{- if .root.offline }}
  # It may start long before the nodes.
  backoffLimit: {{ if .claim }}1{{ else }}1000{{ end }}
  activeDeadlineSeconds: 86400
  {{- if .size }}
  # It must run again if the cluster returns to this size.
  ttlSecondsAfterFinished: 5
  {{- end }}
  {{- else }}
  backoffLimit: {{ if .claim }}1{{ else if .env }}0{{ else }}5{{ end }}
  {{- end }}
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{- define "quorate.job.pod" -}}
{{- $root := .root -}}
metadata:
  labels: {{ include "quorate.podLabels" (list $root (dict "app.kubernetes.io/component" "hook")) }}
spec:
  restartPolicy: {{ if and $root.offline (not .claim) }}OnFailure{{ else }}Never{{ end }}
  {{- include "quorate.pod" $root | nindent 2 }}
  {{- include "quorate.nodeAffinity" $root | nindent 2 }}
  automountServiceAccountToken: {{ not (empty .account) }}
  {{- with .account | default (include "quorate.account" $root) }}
  {{- /* A hook can run before the release has created the account. */}}
  {{- if or $root.offline (hasPrefix "post-" $.hook) (lookup "v1" "ServiceAccount" $root.Release.Namespace .) }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- end }}
  {{- if .claim }}
  volumes: [{name: data, persistentVolumeClaim: {claimName: {{ quote .claim }}}}]
  {{- else if not .env }}
  volumes:
    {{- include "quorate.volumes" $root | nindent 4 }}
  {{- end }}
  {{- range $step, $arguments := .commands }}
  {{- if eq (add1 $step) (len $.commands) }}
  containers:
  {{- else if not $step }}
  initContainers:
  {{- end }}
    - name: step-{{ add1 $step }}
      args: {{ toJson $arguments }}
      {{- include "quorate.container" $root | nindent 6 }}
      {{- if $.claim }}
      volumeMounts: [{name: data, mountPath: /data}]
      resources: {{ toJson $root.Values.resources }}
      {{- else }}
      resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
      {{- end }}
      {{- if not $.env }}
      volumeMounts:
        {{- include "quorate.mounts" $root | nindent 8 }}
      {{- end }}
      env:
        {{- $.env | default (include "quorate.credentials" $root) | nindent 8 }}
        {{- with $.size }}
        - {name: SIZE, valueFrom: {configMapKeyRef: {name: {{ $root.name }}-size, key: {{ . }}}}}
        {{- end }}
  {{- end }}
{{- end }}
