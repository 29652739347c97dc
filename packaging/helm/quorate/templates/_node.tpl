{{/* The pod of a node. */}}
{{- define "quorate.shard.pod" -}}
{{- $shard := . }}{{ $root := first . }}{{ $number := last . }}{{ $values := $root.Values }}
{{- $probes := ternary "http" "probes" (empty $values.tls.secret) -}}
metadata:
  labels: {{ include "quorate.podLabels" (list $root (include "quorate.shard.labels" $shard | fromYaml)) }}
  annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "quorate") $values.podAnnotations | toJson }}
spec:
  terminationGracePeriodSeconds: 60
  {{- include "quorate.lastingPod" $root | nindent 2 }}
    {{- with $values.usersSecret }}
    - name: users
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
    {{- with and (lt $number (len $values.restore.sources)) $values.restore.secret }}
    - {name: s3-secret, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
  affinity: {{ include "quorate.shard.affinity" $shard }}
  {{- with $values.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toJson . }}
  {{- else }}
  # No constraint for zones: on a machine without that label, the scheduler would ignore this one, too.
  topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "quorate.shard.labels" $shard | nindent 10 }}
  {{- end }}
  {{- $restores := lt $number (len $values.restore.sources) }}
  {{- if or $restores $values.extraInitContainers }}
  initContainers:
    {{- with $values.extraInitContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- end }}
  {{- if $restores }}
    - name: restore
      args:
        - restore
        - {{ include "quorate.literal" (index $values.restore.sources $number) }}
        - --if-empty
        {{- with $values.restore.until }}
        - {{ include "quorate.literal" (printf "--until=%s" .) }}
        {{- end }}
      {{- with $values.restore.secret }}
      envFrom:
        - secretRef: {name: {{ quote . }}}
      {{- end }}
      {{- include "quorate.shard.node" (list $root "restore" $number) | nindent 6 }}
  {{- end }}
  containers:
    - name: quorate
      args: [serve]
      {{- include "quorate.shard.node" $shard | nindent 6 }}
      ports:
        - {name: redis, containerPort: 6379}
        - {name: peer, containerPort: 16379}
        - {name: http, containerPort: 7379}
        {{- if ($values.etcd).enabled }}
        - {name: etcd, containerPort: 2379}
        {{- end }}
        {{- if $values.tls.secret }}
        - {name: probes, containerPort: 7380}
        {{- end }}
      # A node opens these ports when it has read its data, or has found its cluster.
      startupProbe:
        httpGet: {path: /livez, port: {{ $probes }}}
        periodSeconds: 1
        failureThreshold: 7200
      livenessProbe:
        httpGet: {path: /livez, port: {{ $probes }}}
        timeoutSeconds: 5
        failureThreshold: 6
      # An election is shorter than three probes, so it takes no healthy node out of the Service.
      readinessProbe:
        httpGet: {path: /readyz, port: {{ $probes }}}
        periodSeconds: 1
        timeoutSeconds: 2
        failureThreshold: 3
      # The Service sends new clients to a deleted pod until every machine has learned of the deletion.
      lifecycle:
        {{- /* Offline, the Job that removes members starts only when their pods are deleted. */}}
        preStop: {sleep: {seconds: {{ ternary 15 2 $root.offline }}}}
  {{- with $values.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* The rules of "spread", and those in "affinity". */}}
{{- define "quorate.shard.affinity" -}}
{{- $values := (first .).Values }}
{{- $selector := dict "matchLabels" (include "quorate.shard.labels" . | fromYaml) }}
{{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $zone := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $selector }}
{{- $preferred := list (dict "weight" 100 "podAffinityTerm" $machine) (dict "weight" 50 "podAffinityTerm" $zone) }}
{{- $rules := dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred }}
{{- if eq $values.spread "required" }}{{ $_ := set $rules "requiredDuringSchedulingIgnoredDuringExecution" (list $machine) }}{{ end }}
{{- range $kind, $terms := ($values.affinity).podAntiAffinity }}
  {{- $_ := set $rules $kind (concat (get $rules $kind | default list) ($terms | default list)) }}
{{- end }}
{{- set ($values.affinity | default dict | deepCopy) "podAntiAffinity" $rules | toJson }}
{{- end }}

{{/* The mounts and the settings of a node, or with (list $ "restore" NUMBER) of its restore. */}}
{{- define "quorate.shard.node" -}}
{{- $root := first . }}{{ $values := $root.Values -}}
{{ include "quorate.lastingContainer" $root }}
  - {name: data, mountPath: /data}
  {{- if and (has "restore" (rest .)) $values.restore.secret }}
  - {name: s3-secret, mountPath: /s3, readOnly: true}
  {{- end }}
  {{- if $values.usersSecret }}
  - {name: users, mountPath: /users, readOnly: true}
  {{- end }}
resources: {{ toJson $values.resources }}
env:
  {{- include "quorate.shard.env" . | nindent 2 }}
{{- end }}

{{- define "quorate.shard.env" -}}
{{- $root := first . }}{{ $values := $root.Values }}{{ $scheme := include "quorate.scheme" $root -}}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: QUORATE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- {name: QUORATE_DATA, value: /data}
- {name: QUORATE_CLUSTER, value: {{ include "quorate.shard.name" . | quote }}}
- {name: QUORATE_AUTO_MEMBERSHIP, value: "true"}
- name: QUORATE_SHARDED
  valueFrom: {configMapKeyRef: {name: {{ $root.name }}-sharded, key: sharded, optional: true}}
- {name: QUORATE_PEERS, value: {{ include "quorate.shard.peers" . | quote }}}
- {name: QUORATE_PEER, value: "{{ include "quorate.listen" (list $root $scheme 16379) }}"}
- {name: QUORATE_PEER_SECRET_FILE, value: /secret/peer-secret}
- {name: QUORATE_CLIENT, value: "{{ include "quorate.listen" (list $root (print "single=" $scheme) 6379) }}"}
- {name: QUORATE_CONNECT, value: {{ include "quorate.address" (list $root "$(POD)" 6379) | quote }}}
- {name: QUORATE_WATCH_PASSWORD, value: "true"}
{{ include "quorate.credentials" $root }}
{{- if $values.usersSecret }}
- {name: QUORATE_USERS_FILE, value: /users/users.acl}
{{- end }}
{{- if $values.tls.secret }}
- {name: QUORATE_TLS_CLIENT_CERTIFICATES, value: {{ $values.tls.clientCertificates }}}
# The kubelet has no client certificate, so the probes have a port of their own.
- {name: QUORATE_HTTP, value: "{{ include "quorate.listen" (list $root "tls" 7379) }},{{ include "quorate.listen" (list $root "tcp" 7380) }}"}
- {name: QUORATE_HTTP_TLS_ONLY, value: "true"}
{{- else }}
- {name: QUORATE_HTTP, value: "{{ include "quorate.listen" (list $root "tcp" 7379) }}"}
{{- end }}
{{- if ($values.etcd).enabled }}
- {name: QUORATE_ETCD, value: "{{ include "quorate.listen" (list $root $scheme 2379) }}"}
{{- end }}
{{- $settings := $values.settings }}
{{- if not (include "quorate.isAfter" (list $root "0.7.0")) }}{{ $settings = omit $settings "cluster-version-max" }}{{ end }}
{{- range $name, $value := $settings }}
- name: QUORATE_{{ $name | upper | replace "-" "_" }}
  value: {{ include "quorate.literal" (include "quorate.settingText" $value) }}
{{- end }}
{{- include "quorate.extraEnv" $root }}
{{- end }}
