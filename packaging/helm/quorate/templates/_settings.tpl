{{/* Checks "settings" with files/settings.yaml. This is for "helm template", where no hook can ask the program first. */}}

{{/* (list TEXT UNITS): the number without its unit; -1 if the text is none. */}}
{{- define "quorate.number" -}}
{{- $digits := regexFind "^[0-9]+(\\.[0-9]{1,9})?" (first .) }}
{{- $factor := get (last .) (first . | trimPrefix $digits | trim) }}
{{- if and $digits $factor (or (gt (int64 $factor) 1) (not (contains "." $digits))) }}{{ mulf $digits $factor | int64 }}{{ else }}-1{{ end }}
{{- end }}

{{- define "quorate.checkSettings" -}}
{{- $table := .Files.Get "files/settings.yaml" | fromYaml }}
{{- $numbers := dict "election-timeout" 1000 "heartbeat" 0 }}
{{- range $name, $value := .Values.settings }}
  {{- $text := include "quorate.settingText" $value | trim | lower }}
  {{- $valid := get $table.settings $name }}
  {{- $problem := printf "settings.%s is %q, must be %s" $name $text $valid }}
  {{- $words := regexSplit ",? (or )?" $valid -1 }}
  {{- if not $valid }}
    {{- fail (printf "there is no setting %s; see docs/configuration.md" $name) }}
  {{- else if or (not $text) (eq $valid "any") }}
  {{- else if eq (index $words 1) "to" }}
    {{- $units := get $table.units (last $words) | default (dict "" 1) }}
    {{- $number := include "quorate.number" (list $text $units) | int64 }}
    {{- $min := include "quorate.number" (list (index $words 0) $units) | int64 }}
    {{- $max := include "quorate.number" (list (index $words 2) $units) | int64 }}
    {{- if or (lt $number $min) (gt $number $max) }}{{ fail $problem }}{{ end }}
    {{- $_ := set $numbers $name $number }}
  {{- else if not (has $text $words) }}
    {{- fail $problem }}
  {{- end }}
{{- end }}
{{- if gt (mul 3 $numbers.heartbeat) (get $numbers "election-timeout") }}
  {{- fail "settings.heartbeat must be at most a third of settings.election-timeout" }}
{{- end }}
{{- end }}
