{{- /* As a hook, the Secret is not a part of the release: no upgrade, rollback or uninstall changes it. */}}
{{- if and (not .Values.secret) (not (lookup "v1" "Secret" .Release.Namespace .Release.Name)) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ .Release.Name) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install
stringData:
  password: {{ randAlphaNum 40 | quote }}
  peer-secret: {{ randAlphaNum 40 | quote }}
{{- end }}
