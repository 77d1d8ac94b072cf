scenario: >-
  A replica build is interrupted because the guard of an earlier bootstrap attempt is still armed.
  The server that the build started is given an upstream.
source: surus sim --seed 1116665
cluster:
  seed: 1116665
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  has_script: false
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - 4900
  - 3248
  - -4900
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 277
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 120
  heal_at: 71580
story:
- at_ms: 7016
  fault:
    kill_postgres:
      target: leader
- at_ms: 8316
  fault:
    isolate:
      target: n2
      ms: 23505
- at_ms: 11580
  fault:
    order:
      target: n2
      failover: false
      in_ms: 2000
- at_ms: 14460
  fault:
    patch:
      ttl: 30
- at_ms: 14971
  fault:
    kill_daemon:
      target: leader
      back_ms: 3998
- at_ms: 14993
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 2127
