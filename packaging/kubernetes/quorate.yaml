# A cluster of three nodes for Kubernetes 1.28 or later, without Helm; docs/kubernetes.md also describes the
# chart. If your image is in a registry, first write its name into the line "image" below.
# Then run these commands:
#
#   kubectl create secret generic quorate \
#     --from-literal=password="$(head -c 32 /dev/urandom | base64)" \
#     --from-literal=peer-secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f quorate.yaml
#   kubectl wait --for=jsonpath=.status.readyReplicas=3 --timeout=5m statefulset/quorate
#   kubectl exec quorate-0 -- /quorate status
#
# Clients connect to the Service "quorate". Any node accepts any command.
#
# A further shard (docs/shards.md) is a copy of this file with other names and the same Secret, here "b":
#
#   sed -E '/^#/d; /image:|[sS]ecret/!s/quorate/quorate-b/g' quorate.yaml > b.yaml
#   kubectl apply -f b.yaml
#   kubectl wait --for=jsonpath=.status.readyReplicas=3 --timeout=5m statefulset/quorate-b
#   kubectl exec quorate-0 -- /quorate shard add tcp:quorate-b:6379
#
# The first split of a cluster with keys needs --force: add it when all clients use cluster mode.
---
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app: quorate}
spec:
  selector: {app: quorate}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 7379, targetPort: http}
---
# The StatefulSet requires a headless Service. Its name resolves to the addresses of all nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-nodes
  labels: {app: quorate}
spec:
  clusterIP: None
  selector: {app: quorate}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
---
# A Service for each node, as a fixed address: the address of a pod changes when the pod is replaced.
apiVersion: v1
kind: Service
metadata:
  name: quorate-0
  labels: {app: quorate}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: quorate-0}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-1
  labels: {app: quorate}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: quorate-1}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-2
  labels: {app: quorate}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: quorate-2}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: {app: quorate}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app: quorate}
spec:
  replicas: 3
  serviceName: quorate-nodes
  # Start all nodes at the same time: none of them is ready before a majority runs.
  podManagementPolicy: Parallel
  # With RollingUpdate, Kubernetes would also stop a node while another one is down. See docs/kubernetes.md.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app: quorate}
  template:
    metadata:
      labels: {app: quorate}
    spec:
      # Otherwise, Kubernetes sets variables such as QUORATE_PORT. The node rejects them, because they are no
      # settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          # DoNotSchedule is safer if there are at least three machines.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: quorate}
      containers:
        - name: quorate
          image: quorate
          imagePullPolicy: IfNotPresent
          env:
            - name: QUORATE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: QUORATE_PEERS
              value: 0=tcp:quorate-0:16379,1=tcp:quorate-1:16379,2=tcp:quorate-2:16379
            - {name: QUORATE_PEER, value: "tcp:0.0.0.0:16379"}
            - {name: QUORATE_PEER_SECRET_FILE, value: /secrets/peer-secret}
            - {name: QUORATE_CLIENT, value: "single=tcp:0.0.0.0:6379"}
            - {name: QUORATE_HTTP, value: "tcp:0.0.0.0:7379"}
            - name: QUORATE_PASSWORD
              valueFrom:
                secretKeyRef: {name: quorate, key: password}
            # The nodes create the cluster, and one that has lost its volume joins again.
            - {name: QUORATE_AUTO_MEMBERSHIP, value: "true"}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: peer, containerPort: 16379}
            - {name: http, containerPort: 7379}
          # A node opens its ports when it has read its data, which can take minutes.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            # An election is shorter than two probes, so it takes no healthy node out of the Service.
            periodSeconds: 1
            failureThreshold: 2
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          secret:
            secretName: quorate
            defaultMode: 0440
            items:
              - {key: peer-secret, path: peer-secret}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
