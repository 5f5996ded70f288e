# Two regions without alarms: export COMPOSE_FILE=two-regions.yaml, then ./start
# To switch a gateway on, remove the # from its line in both of these lists, and run ./stop and ./start.
x-gateways: &gateways
  STARLING_S3_BIND: 0.0.0.0:9000
  # STARLING_HKP_BIND: 0.0.0.0:11371
  # STARLING_CONSUL_BIND: 0.0.0.0:8500
  # STARLING_DNS_BIND: 0.0.0.0:8600
  # STARLING_POSTGRES_BIND: 0.0.0.0:5432
  # STARLING_REDIS_BIND: 0.0.0.0:6379
# Keep the gateways on 127.0.0.1: the balancer takes plain HTTP there, DNS has no tokens, and anybody may read the key server.
x-ports: &ports
  - 127.0.0.1:7001:7001
  - 127.0.0.1:9000:9000 # S3
  # - 127.0.0.1:11371:11371 # HKP
  # - 127.0.0.1:8500:8500 # Consul
  # - 127.0.0.1:8600:8600 # DNS
  # - 127.0.0.1:8600:8600/udp # DNS
  # - 127.0.0.1:5432:5432 # Postgres
  # - 127.0.0.1:6379:6379 # Redis
x-node: &node
  image: starling
  restart: on-failure
  stop_grace_period: 30s
  secrets: [cluster]
  environment: &all
    <<: *gateways
    # Every DNS query comes from the balancer, whose address is in one of these networks.
    STARLING_DNS_NETWORKS: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    STARLING_CLUSTER_NAME: birds
    STARLING_CLUSTER_SECRET_FILE: /run/secrets/cluster
    STARLING_CLUSTER_EXPECT: eu=eu:7001,us=us:7001
    # After ./stop, all containers may get other addresses than those that the nodes remember.
    STARLING_CLUSTER_SEEDS: eu:7002,us:7002
    STARLING_CLIENT_NAMES: localhost,eu,us
    STARLING_BACKUP_TO: /backups
services:
  eu:
    <<: *node
    environment: { <<: *all, STARLING_NODE_ID: eu, STARLING_NODE_REGION: eu }
    volumes: ["eu:/data", "backups:/backups"]
  us:
    <<: *node
    environment: { <<: *all, STARLING_NODE_ID: us, STARLING_NODE_REGION: us }
    volumes: ["us:/data", "backups:/backups"]
  balancer:
    image: docker.io/library/nginx:1.28
    restart: unless-stopped
    entrypoint: ["/bin/sh", "/balancer.sh"]
    environment: { <<: *gateways, NODES: eu us }
    ports: *ports
    volumes: ["./balancer.sh:/balancer.sh:ro", "./nginx.conf:/nginx.conf:ro", "./authority.crt:/authority.crt:ro"]
secrets: { cluster: { file: ./private/secret } }
volumes: { eu: {}, us: {}, backups: {} }
