# The manual is docs/kubernetes.md.

image:
  repository: quorate
  tag: latest
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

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

# Further settings of docs/configuration.md, such as {maxmemory: 500mb, maxmemory-policy: allkeys-lru}.
settings:
  # Kubernetes kills a pod 60 s after its deletion.
  shutdown-wait: 20s

# A Secret with the keys "password" and "peer-secret". Empty: the first install creates one with the name of the release.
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

# Whether the nodes of a shard should (preferred) or must (required) run on different machines.
spread: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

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
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL.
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

# After a lost majority: the pod with whose data its shard continues.
recover: ""
