{{- include "quorate.prepare" $ }}
{{- range $number := until (int .Values.shards) }}
{{- $shard := list $ $number }}
{{- $name := include "quorate.shard.name" $shard }}
{{- range $id := until (int $.Values.replicas) }}
---
# A fixed address for one node. The address of a pod changes, and DNS caches keep the old one for up to 30 s.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.shard.metadata" (list $ $number (printf "%s-%d" $name $id)) | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  {{- include "quorate.fields" (list $.Values.service "ipFamilies" "ipFamilyPolicy") | nindent 2 }}
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
    {{- if ($.Values.etcd).enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    {{- end }}
{{- end }}
{{- if gt (int $.Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.shard.metadata" (list $ $number $name) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "quorate.shard.labels" $shard | nindent 6 }}
{{- end }}
{{- /* Offline, nothing would make the nodes wait for the end of a recovery. */}}
{{- if not (and $.offline (regexMatch (printf "^%s-[0-6]$" $name) $.Values.recover)) }}
{{- $pod := include "quorate.shard.pod" $shard }}
{{- $annotations := dict "quorate/scheme" (include "quorate.scheme" $) "quorate/chart" $.Chart.Name "quorate/pods" (sha256sum $pod) }}
{{- if $.Values.skipUpgradeChecks }}{{ $_ := set $annotations "quorate/unchecked" "true" }}{{ end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.shard.metadata" (list $ $number $name (merge $annotations ($.Values.workloadAnnotations | default dict))) | nindent 2 }}
spec:
  replicas: {{ $.Values.replicas }}
  serviceName: {{ quote $name }}
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels:
      {{- include "quorate.shard.labels" $shard | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with include "quorate.shard.storageClass" $shard }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $.Values.storage.size }}}
{{- end }}
{{- end }}
