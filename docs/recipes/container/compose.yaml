# Three nodes on one host. The passwords come from the environment or from the file .env in this directory.
x-node: &node
  build:
    context: .
    args:
      POSTGRES_VERSION: ${POSTGRES_VERSION:-18}
  restart: unless-stopped
  # Docker's default kills the container after 10 s. Surus itself ends a shutdown that makes no progress.
  stop_grace_period: 24h
  # Parallel queries need more shared memory than the default of 64 MB.
  shm_size: 256m
  # These limits keep the guard from being swapped out or starved of CPU time. Enable them unless the engine is
  # rootless: an engine that cannot raise limits refuses to start the container.
  # ulimits: {memlock: 67108864, nice: 40}

x-environment: &environment
  PATRONI_SCOPE: ${SCOPE:-main}
  PATRONI_RAFT_PASSWORD: ${RAFT_PASSWORD:?set it in .env}
  PATRONI_RESTAPI_PASSWORD: ${REST_PASSWORD:?set it in .env}
  PATRONI_SUPERUSER_PASSWORD: ${SUPERUSER_PASSWORD:?set it in .env}
  PATRONI_REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:?set it in .env}
  PATRONI_REWIND_PASSWORD: ${REWIND_PASSWORD:?set it in .env}

services:
  pg1:
    <<: *node
    environment:
      <<: *environment
      PATRONI_NAME: pg1
      PATRONI_RAFT_SELF_ADDR: pg1:2380
      PATRONI_RAFT_PARTNER_ADDRS: pg2:2380,pg3:2380
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg1:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg1:5432
    ports: ["127.0.0.1:5441:5432", "127.0.0.1:8011:8008"]
    volumes: ["pg1:/var/lib/postgresql"]

  pg2:
    <<: *node
    environment:
      <<: *environment
      PATRONI_NAME: pg2
      PATRONI_RAFT_SELF_ADDR: pg2:2380
      PATRONI_RAFT_PARTNER_ADDRS: pg1:2380,pg3:2380
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg2:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg2:5432
    ports: ["127.0.0.1:5442:5432", "127.0.0.1:8012:8008"]
    volumes: ["pg2:/var/lib/postgresql"]

  pg3:
    <<: *node
    environment:
      <<: *environment
      PATRONI_NAME: pg3
      PATRONI_RAFT_SELF_ADDR: pg3:2380
      PATRONI_RAFT_PARTNER_ADDRS: pg1:2380,pg2:2380
      PATRONI_RESTAPI_CONNECT_ADDRESS: pg3:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: pg3:5432
    ports: ["127.0.0.1:5443:5432", "127.0.0.1:8013:8008"]
    volumes: ["pg3:/var/lib/postgresql"]

volumes:
  pg1:
  pg2:
  pg3:
