{{/* Templates with "shard" in their name take (list $ NUMBER). The others take $, unless they say otherwise. */}}

{{- define "quorate.shard.name" -}}
{{- $root := first . -}}
{{ $root.Release.Name }}{{ with last . }}-shard{{ . }}{{ end }}
{{- end }}

{{- define "quorate.secret" -}}
{{ .Values.secret | default .Release.Name }}
{{- end }}

{{- define "quorate.scheme" -}}
{{ if .Values.tls.secret }}tls{{ else }}tcp{{ end }}
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.nodeLabels" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "quorate.shard.labels" -}}
{{ include "quorate.nodeLabels" (first .) }}
quorate/shard: {{ last . | quote }}
{{- end }}

{{/* (list $ NAME) */}}
{{- define "quorate.metadata" -}}
name: {{ last . | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "quorate.labels" (first .) | nindent 2 }}
{{- end }}

{{/* Kubernetes replaces $(NAME) in arguments and variables. This keeps a text as it is. */}}
{{- define "quorate.literal" -}}
{{ replace "$" "$$" . | quote }}
{{- end }}

{{/* (list $ POD PORT) */}}
{{- define "quorate.address" -}}
{{- $root := first . -}}
{{ include "quorate.scheme" $root }}:{{ index . 1 }}.{{ $root.Release.Namespace }}.svc:{{ last . }}
{{- end }}

{{/* The setting "peers". */}}
{{- define "quorate.shard.peers" -}}
{{- $root := first . }}{{ $name := include "quorate.shard.name" . }}
{{- range $id := until (int $root.Values.replicas) }}
  {{- if $id }},{{ end }}{{ $id }}={{ include "quorate.address" (list $root (printf "%s-%d" $name $id) 16379) }}
{{- end }}
{{- end }}

{{/* The client addresses of all nodes. */}}
{{- define "quorate.shard.clients" -}}
{{- $root := first . }}{{ $name := include "quorate.shard.name" . }}
{{- range $id := until (int $root.Values.replicas) }}
  {{- if $id }},{{ end }}{{ include "quorate.address" (list $root (printf "%s-%d" $name $id) 6379) }}
{{- end }}
{{- end }}

{{/* Client addresses that exist with any number of replicas, for the hooks: a name without a Service is an error. */}}
{{- define "quorate.shard.entry" -}}
{{- $root := first . }}
{{- include "quorate.address" (list $root (printf "%s-0" (include "quorate.shard.name" .)) 6379) }}
{{- if not (last .) }},{{ include "quorate.address" (list $root $root.Release.Name 6379) }}{{ end }}
{{- end }}

{{/* The replicas of the StatefulSet that exists now; empty if there is none. */}}
{{- define "quorate.shard.presentReplicas" -}}
{{- with lookup "apps/v1" "StatefulSet" (first .).Release.Namespace (include "quorate.shard.name" .) }}
  {{- .spec.replicas }}
{{- end }}
{{- end }}

{{/* What the specs of all pods have in common. It ends with the list of volumes. */}}
{{- define "quorate.pod" -}}
# Otherwise Kubernetes sets variables such as QUORATE_PORT, which are no settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
volumes:
  - name: secret
    secret: {secretName: {{ include "quorate.secret" . | quote }}, defaultMode: 0440}
  {{- with .Values.tls.secret }}
  - name: tls
    secret: {secretName: {{ quote . }}, defaultMode: 0440}
  {{- end }}
{{- end }}

{{/* What all containers have in common. It ends with the list of mounts. */}}
{{- define "quorate.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: secret, mountPath: /secret, readOnly: true}
  {{- if .Values.tls.secret }}
  - {name: tls, mountPath: /tls, readOnly: true}
  {{- end }}
{{- end }}

{{/* The variables with which a node or a tool authenticates. */}}
{{- define "quorate.credentials" -}}
- {name: QUORATE_PASSWORD_FILE, value: /secret/password}
{{- if .Values.tls.secret }}
- {name: QUORATE_TLS_CERT, value: /tls/tls.crt}
- {name: QUORATE_TLS_KEY, value: /tls/tls.key}
- {name: QUORATE_TLS_CA, value: /tls/ca.crt}
{{- end }}
{{- end }}

{{/* The mounts and the settings of a node, which "restore" needs, too. */}}
{{- define "quorate.shard.node" -}}
{{- $root := first . }}{{ $values := $root.Values }}{{ $scheme := include "quorate.scheme" $root -}}
{{ include "quorate.container" $root }}
  - {name: data, mountPath: /data}
  {{- if $values.usersSecret }}
  - {name: users, mountPath: /users, readOnly: true}
  {{- end }}
resources: {{ toJson $values.resources }}
env:
  - name: POD
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: QUORATE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - {name: QUORATE_DATA, value: /data}
  - {name: QUORATE_CLUSTER, value: {{ include "quorate.shard.name" . | quote }}}
  - {name: QUORATE_AUTO_MEMBERSHIP, value: "true"}
  - {name: QUORATE_PEERS, value: {{ include "quorate.shard.peers" . | quote }}}
  - {name: QUORATE_PEER, value: "{{ $scheme }}:0.0.0.0:16379"}
  - {name: QUORATE_PEER_SECRET_FILE, value: /secret/peer-secret}
  - {name: QUORATE_CLIENT, value: "single={{ $scheme }}:0.0.0.0:6379"}
  - {name: QUORATE_CONNECT, value: {{ include "quorate.address" (list $root "$(POD)" 6379) | quote }}}
  - {name: QUORATE_WATCH_PASSWORD, value: "true"}
  {{- include "quorate.credentials" $root | nindent 2 }}
  {{- if $values.usersSecret }}
  - {name: QUORATE_USERS_FILE, value: /users/users.acl}
  {{- end }}
  {{- if $values.tls.secret }}
  - {name: QUORATE_TLS_CLIENT_CERTIFICATES, value: {{ $values.tls.clientCertificates }}}
  # The kubelet has no client certificate, so the probes have a port of their own.
  - {name: QUORATE_HTTP, value: "tls:0.0.0.0:7379,tcp:0.0.0.0:7380"}
  - {name: QUORATE_HTTP_TLS_ONLY, value: "true"}
  {{- else }}
  - {name: QUORATE_HTTP, value: "tcp:0.0.0.0:7379"}
  {{- end }}
  {{- range $name, $value := $values.settings }}
  - name: QUORATE_{{ $name | upper | replace "-" "_" }}
    {{- /* Helm reads all numbers of a file as floats, and would print a large one with an exponent. */}}
    value: {{ include "quorate.literal" (toString (ternary (int64 $value) $value (kindIs "float64" $value))) }}
  {{- end }}
{{- end }}

{{/*
A hook that runs commands one after the other: (dict "root" $ "name" NAME "hook" EVENTS "commands" (list ARGUMENTS...)).
With "claim", they get that volume as /data, and the resources of a node.
*/}}
{{- define "quorate.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list .root (printf "%s-%s" .root.Release.Name .name)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: {{ if .claim }}1{{ else }}5{{ end }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" .root | nindent 8 }}
        app.kubernetes.io/component: hook
    spec:
      restartPolicy: Never
      {{- include "quorate.pod" .root | nindent 6 }}
        {{- with .claim }}
        - {name: data, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
      {{- range $step, $arguments := .commands }}
      {{- if eq (add1 $step) (len $.commands) }}
      containers:
      {{- else if not $step }}
      initContainers:
      {{- end }}
        - name: step-{{ add1 $step }}
          args: {{ toJson $arguments }}
          {{- include "quorate.container" $.root | nindent 10 }}
          {{- if $.claim }}
            - {name: data, mountPath: /data}
          resources: {{ toJson $.root.Values.resources }}
          {{- else }}
          resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
          {{- end }}
          env:
            {{- include "quorate.credentials" $.root | nindent 12 }}
      {{- end }}
{{- end }}
