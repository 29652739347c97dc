{{/* What exists of this release, and its name. */}}

{{/*
Sets these fields of $. Each file calls it first.
  offline   whether the cluster cannot be seen, as in "helm template"
  sets      the StatefulSets of this chart in the release, by their names
  name      the name with which those of all objects begin
*/}}
{{- define "quorate.prepare" -}}
{{- if not (hasKey $ "name") }}
  {{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
  {{- $_ := set $ "offline" (empty $found) }}
  {{- $_ = set $ "sets" dict }}
  {{- range $found.items }}
    {{- if include "quorate.owns" (list $ .) }}{{ $_ = set $.sets .metadata.name . }}{{ end }}
  {{- end }}
  {{- $_ = set $ "name" (include "quorate.chooseName" $) }}
{{- end }}
{{- end }}

{{/* (list $ OBJECT): whether a StatefulSet or a volume is of this chart, and not of another alias or of the parent. */}}
{{- define "quorate.owns" -}}
{{- $root := first . }}{{ $object := last . }}
{{- $labels := dig "spec" "selector" "matchLabels" (dig "metadata" "labels" dict $object) $object }}
{{- if and (hasKey $labels "quorate/shard") (eq (get $labels "app.kubernetes.io/instance") $root.Release.Name) }}
  {{- if eq (dig "metadata" "annotations" "quorate/chart" $root.Chart.Name $object) $root.Chart.Name }}true{{ end }}
{{- end }}
{{- end }}

{{/* Chart 0.5.0 took the name of the release even as a dependency. Such a release keeps it, because its volumes have it. */}}
{{- define "quorate.chooseName" -}}
{{- $release := .Release.Name }}
{{- $long := printf "%s-%s" $release (.Values.nameOverride | default .Chart.Name | lower | replace "_" "-") }}
{{- if .Values.fullnameOverride }}
  {{- .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
  {{- $long }}
{{- else if not (contains "/charts/" .Template.BasePath) }}
  {{- $release }}
{{- else if .offline }}
  {{- /* It may be such a release, which another name would replace with an empty cluster. */}}
  {{- $release }}
{{- else }}
  {{- $old := lookup "apps/v1" "StatefulSet" .Release.Namespace $release }}
  {{- range until 7 }}
    {{- $old = or $old (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $release .)) }}
  {{- end }}
  {{- if and (include "quorate.owns" (list $ $old)) (not (hasKey .sets $long)) }}{{ $release }}{{ else }}{{ $long }}{{ end }}
{{- end }}
{{- end }}

{{/* The replicas of the StatefulSet that exists now; 0 if there is none. */}}
{{- define "quorate.shard.presentReplicas" -}}
{{ dig (include "quorate.shard.name" .) "spec" "replicas" 0 (first .).sets }}
{{- end }}

{{/* Whether this upgrade replaces the pods of a shard. */}}
{{- define "quorate.shard.restarts" -}}
{{- with get (first .).sets (include "quorate.shard.name" .) }}
  {{- if ne (dig "metadata" "annotations" "quorate/pods" "" .) (include "quorate.shard.pod" $ | sha256sum) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "quorate.image" -}}
{{- $image := .Values.image.repository }}
{{- $registry := (.Values.global).imageRegistry | default .Values.image.registry }}
{{- if and $registry (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $image)) }}
  {{- $image = printf "%s/%s" (trimSuffix "/" $registry) $image }}
{{- end }}
{{- /* "latest" was the default of chart 0.5.0, and may be the only tag that such a release has. */}}
{{- $tag := .Chart.AppVersion }}
{{- range dig .name "spec" "template" "spec" "containers" list .sets }}
  {{- if eq .image (printf "%s:latest" $image) }}{{ $tag = "latest" }}{{ end }}
{{- end }}
{{- $image }}:{{ .Values.image.tag | default $tag }}
{{- end }}

{{/* The class of a StatefulSet cannot change, so a global one counts only for new ones. */}}
{{- define "quorate.shard.storageClass" -}}
{{- $values := (first .).Values }}
{{- $class := ($values.global).storageClass | default ($values.global).defaultStorageClass }}
{{- range dig (include "quorate.shard.name" .) "spec" "volumeClaimTemplates" list (first .).sets }}
  {{- $class = .spec.storageClassName }}
{{- end }}
{{- $values.storage.className | default $class | default "" }}
{{- end }}
