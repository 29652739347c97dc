{{/*
Templates with "shard" in their name take (list $ NUMBER). The others take $, unless they say otherwise.
"helm upgrade --reuse-values" leaves out the values that the old chart lacked, so all that the schema does not require can be missing.
*/}}

{{- define "quorate.shard.name" -}}
{{- $root := first . -}}
{{ $root.name }}{{ with last . }}-shard{{ . }}{{ end }}
{{- end }}

{{- define "quorate.secret" -}}
{{ .Values.secret | default .name }}
{{- end }}

{{- define "quorate.scheme" -}}
{{ if .Values.tls.secret }}tls{{ else }}tcp{{ end }}
{{- end }}

{{- define "quorate.port" -}}
{{ .Values.service.port | default 6379 }}
{{- end }}

{{- define "quorate.account" -}}
{{ with .Values.serviceAccount }}{{ .name | default (ternary "" $.name (not .create)) }}{{ end }}
{{- end }}

{{/* Two aliases in one release must not select each other's pods. */}}
{{- define "quorate.labels" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default (ternary "quorate" .Chart.Name (eq .name .Release.Name)) | quote }}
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

{{/* (list $ LABELS) */}}
{{- define "quorate.podLabels" -}}
{{- $values := (first .).Values }}
{{- merge (include "quorate.labels" (first .) | fromYaml) (last .) ($values.podLabels | default dict) ($values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* (list $ NAME), or (list $ NAME LABELS) */}}
{{- define "quorate.metadata" -}}
{{- $root := first . }}{{ $labels := index (append . dict) 2 -}}
name: {{ index . 1 | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{ merge dict $labels (include "quorate.labels" $root | fromYaml) ($root.Values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* (list $ NUMBER NAME), or (list $ NUMBER NAME ANNOTATIONS) */}}
{{- define "quorate.shard.metadata" -}}
{{- $root := first . }}{{ $number := index . 1 }}{{ $annotations := index (append . dict) 3 }}
{{- include "quorate.metadata" (list $root (index . 2) (dict "quorate/shard" (toString $number))) }}
{{- /* Argo CD would delete a shard before its keys have moved. */}}
{{- if and $root.offline $number }}{{ $_ := set $annotations "argocd.argoproj.io/sync-options" "Prune=false" }}{{ end }}
{{- with $annotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* (list VALUES NAME...): those of these values that are not empty, as fields with the same names. */}}
{{- define "quorate.fields" -}}
{{- range $name := rest . }}
{{- with get (first $) $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* (list DEFAULTS CHANGES): a change replaces a field, and null or "" removes it. */}}
{{- define "quorate.override" -}}
{{- $fields := first . }}
{{- range $name, $value := last . }}
  {{- if has (toJson $value) (list "null" `""`) }}{{ $_ := unset $fields $name }}{{ else }}{{ $_ := set $fields $name $value }}{{ end }}
{{- end }}
{{- toJson $fields }}
{{- end }}

{{/* (list $ PREFIX PORT): listen addresses. A machine without IPv6 would refuse [::]. */}}
{{- define "quorate.listen" -}}
{{- $service := (first .).Values.service }}
{{- index . 1 }}:0.0.0.0:{{ last . }}
{{- if or (has "IPv6" $service.ipFamilies) (hasSuffix "DualStack" ($service.ipFamilyPolicy | default "")) }},{{ index . 1 }}:[::]:{{ last . }}{{ end }}
{{- end }}

{{/* Takes a value. Helm reads all numbers of a file as floats, and would print a large one with an exponent. */}}
{{- define "quorate.text" -}}
{{ ternary (int64 .) . (kindIs "float64" .) }}
{{- end }}

{{/* Takes a value. The program of 0.5.0 knows MiB, but not Mi. */}}
{{- define "quorate.settingText" -}}
{{ regexReplaceAll "^([0-9.]+ ?[KMGT]i)$" (include "quorate.text" .) "${1}B" }}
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
{{- if not (last .) }},{{ include "quorate.address" (list $root $root.name (include "quorate.port" $root)) }}{{ end }}
{{- end }}

{{/* What the specs of all pods have in common. */}}
{{- define "quorate.pod" -}}
{{- $security := fromYaml `
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}` -}}
# Otherwise Kubernetes sets variables such as QUORATE_PORT, which are no settings.
enableServiceLinks: false
securityContext: {{ include "quorate.override" (list $security .Values.podSecurityContext) }}
{{- $secrets := list }}
{{- range concat .Values.image.pullSecrets (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
  {{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with $secrets }}
imagePullSecrets: {{ uniq . | toJson }}
{{- end }}
{{- include "quorate.fields" (list .Values "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName") }}
{{- end }}

{{/* Archivers and Jobs run on the same kind of machines as the nodes. */}}
{{- define "quorate.nodeAffinity" -}}
affinity: {{ pick (.Values.affinity | default dict) "nodeAffinity" | toJson }}
{{- end }}

{{/* What the specs of nodes and archivers have in common. It ends with the list of volumes. */}}
{{- define "quorate.lastingPod" -}}
{{ include "quorate.pod" . }}
automountServiceAccountToken: {{ (.Values.serviceAccount).automount | default false }}
{{- /* If the field were left out, Kubernetes would keep the last account. */}}
serviceAccountName: {{ include "quorate.account" . | default "default" | quote }}
volumes:
  {{- include "quorate.volumes" . | nindent 2 }}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "quorate.container" -}}
{{- $security := fromYaml "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}" -}}
image: {{ include "quorate.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "quorate.override" (list $security .Values.securityContext) }}
{{- end }}

{{/* What the containers of nodes and archivers have in common. It ends with the list of mounts. */}}
{{- define "quorate.lastingContainer" -}}
{{ include "quorate.container" . }}
volumeMounts:
  {{- include "quorate.mounts" . | nindent 2 }}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The volumes with the credentials. With "items", a pod starts only when the Secret has these keys. */}}
{{- define "quorate.volumes" -}}
- name: secret
  secret:
    secretName: {{ include "quorate.secret" . | quote }}
    defaultMode: 0440
    items: [{key: password, path: password}, {key: peer-secret, path: peer-secret}]
{{- with .Values.tls.secret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "quorate.mounts" -}}
- {name: secret, mountPath: /secret, readOnly: true}
{{- if .Values.tls.secret }}
- {name: tls, mountPath: /tls, readOnly: true}
{{- end }}
{{- end }}

{{/* The variables of the user. */}}
{{- define "quorate.extraEnv" -}}
{{- range $name, $value := .Values.env }}
- {name: {{ quote $name }}, value: {{ include "quorate.literal" (include "quorate.text" $value) }}}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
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

{{/* (list $ RELEASE): "true" if the image's tag is a later release. An earlier one does not start with a setting that it lacks. */}}
{{- define "quorate.isAfter" -}}
{{- $root := first . }}
{{- $version := regexFind "^(0|[1-9][0-9]*)(\\.(0|[1-9][0-9]*)){2}" ($root.Values.image.tag | toString | trimPrefix "v") | default $root.Chart.AppVersion }}
{{- if not (semverCompare (print "<=" (last .)) $version) }}true{{ end }}
{{- end }}
