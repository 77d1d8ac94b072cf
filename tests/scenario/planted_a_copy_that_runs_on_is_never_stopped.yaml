scenario: >-
  Breaks P7 under the mutation `server_of_abandoned_build_is_never_stopped`.
source: scripts/mutations and tests/faults/replica.toml
cluster:
  seed: 1318
  nodes: 5
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  watchdog: false
  has_consumer: false
  one_disk: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - 0
  - 0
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
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 15359
story:
- at_ms: 10141
  fault:
    kill_daemon:
      target: n3
      back_ms: 5456
- at_ms: 14367
  fault:
    stranger:
      target: n3
      runs: true
