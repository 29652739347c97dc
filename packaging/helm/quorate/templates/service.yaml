{{- include "quorate.prepare" $ }}
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list $ .name) | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- include "quorate.fields" (list .Values.service "clusterIP" "ipFamilies" "ipFamilyPolicy" "loadBalancerClass" "loadBalancerSourceRanges") | nindent 2 }}
  # Only the first shard: the nodes of a new shard are ready before it is added, and must get no writes until then.
  selector:
    {{- include "quorate.shard.labels" (list $ 0) | nindent 4 }}
  ports:
    - {name: redis, port: {{ include "quorate.port" $ }}, targetPort: redis{{ with .Values.service.nodePort }}, nodePort: {{ . }}{{ end }}}
    {{- if ($.Values.etcd).enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    {{- end }}
