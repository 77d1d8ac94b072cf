scenario: >-
  Breaks P7 under the mutation `cancel_request_outlives_replica_build`.
source: scripts/mutations and tests/faults/replica.toml
cluster:
  seed: 4
  nodes: 3
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster:
      host: elsewhere
      port: 5432
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  has_consumer: false
  one_disk: false
  witnesses: 2
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 0
  - 0
  - 0
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 4000
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 6018
story:
- at_ms: 1993
  fault:
    cancel_build:
      target: n0
- at_ms: 4011
  fault:
    cancel_build:
      target: n0
- at_ms: 5018
  fault:
    cancel_build:
      target: n0
