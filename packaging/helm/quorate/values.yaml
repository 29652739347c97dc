# The manual is docs/kubernetes.md.

# The names of all objects begin with that of the release; in a dependency, with RELEASE-quorate or RELEASE-ALIAS.
# These make it RELEASE-NAME, or NAME. The volumes have it, too, so it cannot change later.
nameOverride: ""
fullnameOverride: ""

# The chart reads imageRegistry, imagePullSecrets, and storageClass or defaultStorageClass.
global: {}

image:
  # For a repository without a host. global.imageRegistry overrides it.
  registry: ""
  repository: quorate
  # Empty: the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []
# Added to image.pullSecrets.
imagePullSecrets: []

# The nodes of each shard: 1, 3, 5 or 7.
replicas: 3
shards: 1
# Must be true for more than one shard: other clients then fail with MOVED.
clientsUseClusterMode: false

# A node divides its memory limit between keys and buffers, and refuses writes before it would exceed it.
resources:
  requests: {cpu: 100m, memory: 1Gi}
  limits: {memory: 1Gi}

# The volume of each node. Kubernetes does not let an upgrade change this.
storage:
  size: 10Gi
  # Empty: the default class.
  className: ""

# Further settings of docs/configuration.md, such as {maxmemory: 512Mi, maxmemory-policy: allkeys-lru}.
# cluster-version-max keeps the way back from an upgrade open. It is omitted for tags up to 0.7.0, which would refuse it.
# If you go back to a tag without a version, such as prod, remove it yourself.
settings:
  # Kubernetes kills a pod 60 s after its deletion.
  shutdown-wait: 20s

# A Secret with the keys "password" and "peer-secret". Empty: the first install creates one with the name of the Service.
secret: ""
# A Secret with the key "users.acl", which has a line such as "user shop on >PASSWORD ~shop:* +@all" for each user.
usersSecret: ""

tls:
  # A Secret with the keys "tls.crt", "tls.key" and "ca.crt", as cert-manager writes them. Empty: no TLS.
  secret: ""
  # none, optional or required
  clientCertificates: required

service:
  type: ClusterIP
  annotations: {}
  port: 6379
  nodePort: 0
  clusterIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # For all Services. With [IPv6] or a policy for dual stack, the nodes listen on IPv6, too.
  ipFamilies: []
  ipFamilyPolicy: ""

# The etcd API, at port 2379.
etcd:
  enabled: false

# Whether the nodes of a shard should (preferred) or must (required) run on different machines.
spread: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
# Added to the rules of "spread".
affinity: {}
topologySpreadConstraints: []

# For all objects, and for all pods.
commonLabels: {}
podLabels: {}
# For the pods of the nodes, and for their StatefulSets.
podAnnotations: {}
workloadAnnotations: {}

# Changes to the defaults, which meet the "restricted" standard with 65532 as runAsUser, runAsGroup and fsGroup.
# "" removes a field, as OpenShift needs it for these three.
podSecurityContext: {}
securityContext: {}

serviceAccount:
  create: false
  # Empty: the name of the Service if the chart creates it, else "default".
  name: ""
  annotations: {}
  automount: false

# For nodes and archivers. env is a map such as {QUORATE_LOG: debug}; the lists are as in a pod.
env: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# For nodes.
extraContainers: []
extraInitContainers: []

# Lets Kubernetes refuse an upgrade while a pod is down, which "helm template" cannot see. Needs rights for the whole cluster.
admissionPolicy: false
# Upgrades although a pod is down, and does not check the settings first.
skipUpgradeChecks: false

# Only the nodes reach each other's peer port.
networkPolicy:
  enabled: true
  # Who may connect to the ports for clients and for monitoring, as in "from" of a NetworkPolicy. Empty: everyone.
  clients: []
  monitors: []

# Objects of the Prometheus operator.
prometheus:
  podMonitor: false
  # The alerts cover all releases, so one of them is enough.
  rules: false
  # The labels by which your Prometheus selects these objects.
  labels: {}
  # A Secret with the keys "username" and "password" of a user with +info. Empty: the user "default".
  secret: ""

backup:
  # Such as s3://bucket/prefix. Shard N is archived in its folder shard-N. Empty: no backups.
  url: ""
  keep: 7days
  # QuorateBackupMissing fires if the last base backup is older. One is taken at least daily. Empty: the alert is not turned on.
  # It needs the default image.tag, or one with a version such as 0.8.0.
  alertAfter: 26h
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL. Its keys are also files in /s3,
  # as for AWS_CA_BUNDLE=/s3/ca.crt. It can be empty if the serviceAccount has a role.
  secret: ""
  resources:
    requests: {cpu: 50m, memory: 64Mi}

restore:
  # For each shard, an archive or a backup, such as s3://bucket/prefix/shard-0. It is read only if all its nodes are empty.
  sources: []
  # A time such as 2026-03-01T13:30Z. Empty: the end of the archive.
  until: ""
  # Like backup.secret.
  secret: ""

# After a lost majority: the pod with whose data its shard continues. "quorate recover --choose" names it.
recover: ""
