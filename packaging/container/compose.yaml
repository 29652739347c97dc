# Three nodes on this machine, with client ports 6379 to 6381 and dashboards at ports 7379 to 7381.
#
#   head -c 32 /dev/urandom | base64 > peer-secret
#   echo "QUORATE_PASSWORD=$(head -c 32 /dev/urandom | base64)" > .env
#   docker compose up --detach
#   docker compose exec node1 /quorate status
#
# podman-compose works, too.

x-node: &node
  image: quorate
  restart: unless-stopped
  healthcheck:
    # Needs no password, so it also works after a change of the password.
    test: ["CMD", "/quorate", "status", "--ready", "tcp:127.0.0.1:7379"]

x-environment: &environment
  # IP addresses, so that the nodes do not depend on name resolution.
  QUORATE_PEERS: 1=tcp:172.30.77.11:16379,2=tcp:172.30.77.12:16379,3=tcp:172.30.77.13:16379
  QUORATE_PEER_SECRET_FILE: /peer-secret
  QUORATE_CLIENT: single=tcp:0.0.0.0:6379
  QUORATE_HTTP: tcp:0.0.0.0:7379
  QUORATE_PASSWORD: ${QUORATE_PASSWORD:?see the first lines of this file}
  # The nodes create the cluster, and one that has lost its volume joins again.
  QUORATE_AUTO_MEMBERSHIP: "true"

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      QUORATE_ID: 1
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:7379:7379"]
    volumes: ["node1:/data", "./peer-secret:/peer-secret:ro"]
    networks:
      default:
        ipv4_address: 172.30.77.11
  node2:
    <<: *node
    environment:
      <<: *environment
      QUORATE_ID: 2
    ports: ["127.0.0.1:6380:6379", "127.0.0.1:7380:7379"]
    volumes: ["node2:/data", "./peer-secret:/peer-secret:ro"]
    networks:
      default:
        ipv4_address: 172.30.77.12
  node3:
    <<: *node
    environment:
      <<: *environment
      QUORATE_ID: 3
    ports: ["127.0.0.1:6381:6379", "127.0.0.1:7381:7379"]
    volumes: ["node3:/data", "./peer-secret:/peer-secret:ro"]
    networks:
      default:
        ipv4_address: 172.30.77.13

volumes:
  node1:
  node2:
  node3:

networks:
  default:
    ipam:
      config:
        - subnet: 172.30.77.0/24
