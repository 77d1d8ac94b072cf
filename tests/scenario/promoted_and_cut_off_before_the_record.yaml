scenario: >-
  A new leader is partitioned before its new timeline is recorded, and then returns. The old leader
  has unreplicated WAL on the parent timeline.
source: promise P2; found by the simulator (clustered, seed 1040933)
cluster:
  seed: 1040933
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 20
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
  start_ms_max: 400
  copy_ms_max: 4000
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 18699
story:
- at_ms: 15619
  fault:
    wipe_state:
      target: leader
      ms: 2202
- at_ms: 16400
  fault:
    kill_postgres:
      target: n0
- at_ms: 17699
  fault:
    isolate:
      target: leader
      ms: 2773
