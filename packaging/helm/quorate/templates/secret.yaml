{{- include "quorate.prepare" $ }}
{{- if .Values.secret }}
{{- else if .offline }}
{{- /* Random values would differ each time. So the Secret is rendered without any, and a Job adds those that it lacks. */}}
{{- $account := printf "%s-secret" .name }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ .name) | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quorate.metadata" (list $ $account) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quorate.metadata" (list $ $account) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ quote .name }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "quorate.metadata" (list $ $account) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote .Release.Namespace }}}
---
{{ include "quorate.job" (dict "root" $ "name" "secret" "account" $account "env" "[]" "commands" (list (list "fill-secret" .name))) }}
{{- else if not (lookup "v1" "Secret" .Release.Namespace .name) }}
{{- /* As a hook, the Secret is not a part of the release: no upgrade, rollback or uninstall changes it. */}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ .name) | nindent 2 }}
  annotations:
    {{- /* An upgrade of the parent can add this chart. Running nodes must get no other peer secret. */}}
    helm.sh/hook: pre-install{{ if not .sets }},pre-upgrade{{ end }}
    helm.sh/hook-weight: "-2"
stringData:
  password: {{ randAlphaNum 40 | quote }}
  peer-secret: {{ randAlphaNum 40 | quote }}
{{- end }}
