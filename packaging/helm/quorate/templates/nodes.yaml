{{- range $number := until (int .Values.shards) }}
{{- $shard := list $ $number }}
{{- $name := include "quorate.shard.name" $shard }}
{{- $probes := ternary "http" "probes" (empty $.Values.tls.secret) }}
{{- range $id := until (int $.Values.replicas) }}
---
# A fixed address for one node. The address of a pod changes, and DNS caches keep the old one for up to 30 s.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list $ (printf "%s-%d" $name $id)) | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
{{- end }}
{{- if gt (int $.Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" (list $ $name) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "quorate.shard.labels" $shard | nindent 6 }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list $ $name) | nindent 2 }}
  annotations:
    quorate/scheme: {{ include "quorate.scheme" $ }}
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
    metadata:
      labels:
        {{- include "quorate.shard.labels" $shard | nindent 8 }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "quorate") $.Values.podAnnotations | toJson }}
    spec:
      terminationGracePeriodSeconds: 60
      {{- include "quorate.pod" $ | nindent 6 }}
        {{- with $.Values.usersSecret }}
        - name: users
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq $.Values.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "quorate.shard.labels" $shard | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range $key, $weight := dict "kubernetes.io/hostname" 100 "topology.kubernetes.io/zone" 50 }}
            - weight: {{ $weight }}
              podAffinityTerm:
                topologyKey: {{ $key }}
                labelSelector:
                  matchLabels:
                    {{- include "quorate.shard.labels" $shard | nindent 20 }}
            {{- end }}
      # No constraint for zones: on a machine without that label, the scheduler would ignore this one, too.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate.shard.labels" $shard | nindent 14 }}
      {{- if lt $number (len $.Values.restore.sources) }}
      initContainers:
        - name: restore
          args:
            - restore
            - {{ include "quorate.literal" (index $.Values.restore.sources $number) }}
            - --if-empty
            {{- with $.Values.restore.until }}
            - {{ include "quorate.literal" (printf "--until=%s" .) }}
            {{- end }}
          envFrom:
            - secretRef: {name: {{ quote $.Values.restore.secret }}}
          {{- include "quorate.shard.node" $shard | nindent 10 }}
      {{- end }}
      containers:
        - name: quorate
          args: [serve]
          {{- include "quorate.shard.node" $shard | nindent 10 }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: peer, containerPort: 16379}
            - {name: http, containerPort: 7379}
            {{- if $.Values.tls.secret }}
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
            preStop: {sleep: {seconds: 2}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $.Values.storage.size }}}
{{- end }}
