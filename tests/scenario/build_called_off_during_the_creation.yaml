scenario: >-
  The build of a standby cluster's first leader is canceled. The cancellation does not affect the
  next attempt.
source: surus sim --seed 1107736
cluster:
  seed: 1107736
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
    standby_cluster:
      host: elsewhere
      port: 5432
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 0
  - 0
  - 0
  link_profile:
    delay_min: 1
    delay_max: 30
    lost: 19
    doubled: 15
    late: 6
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 14919
story:
- at_ms: 3165
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 8225
- at_ms: 8454
  fault:
    cancel_build:
      target: n1
- at_ms: 8579
  fault:
    isolate:
      target: arbiter
      ms: 5034
- at_ms: 12490
  fault:
    isolate:
      target: arbiter
      ms: 1000
- at_ms: 17635
  fault:
    cancel_build:
      target: n2
