# Three nodes that form one replica set by themselves. Load the image as docs/install.md describes, then:
#
#   ./setup.sh && docker compose -f cluster.yaml up --wait
#   export SWITCHYARD_API_KEY=$(cat secrets/root.key) SWITCHYARD_ADDRESS=127.0.0.1:7480,127.0.0.1:7580,127.0.0.1:7680
#   switchyard shard info
#
# The nodes use mutual TLS among themselves. Clients connect without TLS, so the ports are published only on loopback.
name: switchyard-cluster

x-node: &node
  image: ${SWITCHYARD_IMAGE:-switchyard:latest}
  restart: unless-stopped
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  env_file: secrets/cluster.env
  # The same for all nodes: each takes its name and addresses from its host name.
  environment:
    SWITCHYARD_ACCESS_ROOT_KEY_FILE: /run/secrets/root.key
    SWITCHYARD_ADMIN_LISTEN: 0.0.0.0:7485
    SWITCHYARD_CONSOLE_LISTEN: 0.0.0.0:7443
    SWITCHYARD_CLUSTER_ID: ${SWITCHYARD_CLUSTER_ID:-compose}
    SWITCHYARD_CLUSTER_LISTEN: 0.0.0.0:7481
    SWITCHYARD_CLUSTER_GOSSIP: 0.0.0.0:7482
    SWITCHYARD_CLUSTER_SEEDS: n1:7482,n2:7482,n3:7482
    SWITCHYARD_CLUSTER_BOOTSTRAP_REPLICA_SETS: "1"
    SWITCHYARD_CLUSTER_BOOTSTRAP_MEMBERS: "3"
    SWITCHYARD_CLUSTER_TLS_CA: /run/secrets/ca.pem
    SWITCHYARD_CLUSTER_TLS_CERT: /run/secrets/node.pem
    SWITCHYARD_CLUSTER_TLS_KEY: /run/secrets/node-key.pem

services:
  n1:
    <<: *node
    hostname: n1
    secrets: [root.key, ca.pem, {source: n1.pem, target: node.pem}, {source: n1-key.pem, target: node-key.pem}]
    volumes: ["n1:/data"]
    ports: ["127.0.0.1:7480:7480", "127.0.0.1:7485:7485", "127.0.0.1:7443:7443"]
  n2:
    <<: *node
    hostname: n2
    secrets: [root.key, ca.pem, {source: n2.pem, target: node.pem}, {source: n2-key.pem, target: node-key.pem}]
    volumes: ["n2:/data"]
    ports: ["127.0.0.1:7580:7480", "127.0.0.1:7585:7485", "127.0.0.1:7543:7443"]
  n3:
    <<: *node
    hostname: n3
    secrets: [root.key, ca.pem, {source: n3.pem, target: node.pem}, {source: n3-key.pem, target: node-key.pem}]
    volumes: ["n3:/data"]
    ports: ["127.0.0.1:7680:7480", "127.0.0.1:7685:7485", "127.0.0.1:7643:7443"]

secrets:
  root.key: {file: secrets/root.key}
  ca.pem: {file: secrets/ca.pem}
  n1.pem: {file: secrets/n1.pem}
  n1-key.pem: {file: secrets/n1-key.pem}
  n2.pem: {file: secrets/n2.pem}
  n2-key.pem: {file: secrets/n2-key.pem}
  n3.pem: {file: secrets/n3.pem}
  n3-key.pem: {file: secrets/n3-key.pem}

volumes:
  n1:
  n2:
  n3:
