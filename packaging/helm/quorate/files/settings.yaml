# The valid values of "settings", as in docs/configuration.md. "./run.py pods values" compares them.
settings:
  redis-version: any
  etcd: any
  cluster-version-max: 0 to 65535
  election-timeout: 50 to 60000 ms
  heartbeat: 1 to 20000 ms
  first-election-delay: 1 to 60000 ms
  shutdown-wait: 0 to 3600000 ms
  snapshot-bytes: 64k to 1024g bytes
  value-bytes-max: 64k to 64m bytes
  memory-budget: 0 to 1048576g bytes
  maxmemory: 0 to 1048576g bytes
  maxmemory-policy: noeviction, allkeys-lru, allkeys-random, volatile-ttl, allkeys-lfu, allkeys-lrm, volatile-lru, volatile-lfu, volatile-lrm or volatile-random
  clients-max: 1 to 65536
  subscriber-bytes-max: 64k to 1g bytes
  tcp-keepalive: 0 to 2147483647
  unixsocketperm: any
  io-threads: 0 to 16
  placement: split or fused
  leases: true or false
  local-reads: true or false
  tls-certificate-users: true or false
  protected-mode: true or false
  log: any
  user: any
  client-config: any
units:
  ms: {"": 1, ms: 1, s: 1000, sec: 1000, m: 60000, min: 60000, h: 3600000}
  bytes: {"": 1, b: 1,
    k: 1024, kb: 1024, kib: 1024,
    m: 1048576, mb: 1048576, mib: 1048576,
    g: 1073741824, gb: 1073741824, gib: 1073741824,
    t: 1099511627776, tb: 1099511627776, tib: 1099511627776}
