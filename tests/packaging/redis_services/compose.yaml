# Services as people write them for the official images of Redis and Valkey. Only the image was changed.
services:
  # No command.
  plain:
    image: quorate-redis
    volumes: ["plain:/data"]
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]

  # The command begins with an option.
  options:
    image: quorate-redis
    command: --save 60 1 --loglevel warning
    volumes: ["options:/data"]
    healthcheck:
      test: ["CMD-SHELL", "redis-cli ping | grep PONG"]

  # This one grows into a cluster.
  redis:
    image: quorate-redis
    command: redis-server --appendonly yes --requirepass ${REDIS_PASSWORD}
    environment:
      PASSWORD: ${REDIS_PASSWORD}
    volumes: ["redis:/data"]
    healthcheck:
      test: ["CMD-SHELL", 'redis-cli -a "$$PASSWORD" --no-auth-warning --raw incr ping']

  # The health check has no password, and relies on the exit code 0 after NOAUTH.
  cache:
    image: quorate-redis
    command: >
      redis-server --maxmemory 64M --maxmemory-policy allkeys-lru --maxmemory-samples 10
      --databases 4 --port 6380 --requirepass ${REDIS_PASSWORD}
    mem_limit: 256m
    volumes: ["cache:/data"]
    healthcheck:
      test: redis-cli -p 6380 ping || exit 1

  # A shell starts the server, which so runs as root.
  shell:
    image: quorate-redis
    command: ["bash", "-c", 'exec redis-server --appendonly yes --requirepass "$$(cat /run/secrets/redis)"']
    volumes: ["shell:/data", "./password:/run/secrets/redis:ro"]
    healthcheck:
      test: ["CMD-SHELL", 'REDISCLI_AUTH=$$(cat /run/secrets/redis) redis-cli ping | grep -q PONG']

  # The command is a configuration, with users, disabled commands, and other names of files.
  configured:
    image: quorate-redis
    command: /usr/local/etc/redis/redis.conf
    volumes: ["configured:/data", "./configuration:/usr/local/etc/redis:ro"]
    healthcheck:
      test: ["CMD", "redis-cli", "-e", "-u", "redis://probe:probe@localhost:6379", "ping"]

  # The configuration is on stdin.
  piped:
    image: quorate-redis
    entrypoint: ["/bin/sh", "-c"]
    command: ['printf "requirepass %s\nappendonly no\n" "$$PASSWORD" | redis-server -']
    environment:
      PASSWORD: ${REDIS_PASSWORD}
    volumes: ["piped:/data"]
    healthcheck:
      test: ["CMD-SHELL", '[ "$$(redis-cli -h $$(hostname) --pass "$$PASSWORD" ping)" = PONG ]']

  hardened:
    image: quorate-redis
    user: "999:999"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges"]
    command: ["redis-server", "--appendonly", "yes", "--appendfsync", "everysec", "--save", ""]
    volumes: ["hardened:/data"]
    healthcheck:
      test: ["CMD-SHELL", "redis-cli info persistence | tr -d '\\r' | grep -x loading:0"]

  valkey:
    image: quorate-redis
    command: valkey-server --save 30 1 --loglevel warning
    environment:
      VALKEY_EXTRA_FLAGS: --appendonly yes --requirepass ${REDIS_PASSWORD}
      VALKEYCLI_AUTH: ${REDIS_PASSWORD}
    volumes: ["valkey:/data"]
    healthcheck:
      test: ["CMD-SHELL", "valkey-cli ping | grep PONG"]

  # A directory of the host that belongs to root, and only a Unix socket.
  socket:
    image: quorate-redis
    command: redis-server --port 0 --unixsocket /data/redis.sock
    volumes: ["./socket:/data"]
    healthcheck:
      test: ["CMD", "redis-cli", "-s", "/data/redis.sock", "ping"]

volumes:
  plain:
  options:
  redis:
  cache:
  shell:
  configured:
  piped:
  hardened:
  valkey:
