scenario: >-
  In asynchronous mode, commits that a suspended leader acknowledges at the moment when it resumes
  may be lost. They are not counted against the next leader change.
source: surus sim --seed 1103220
cluster:
  seed: 1103220
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 2500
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
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 30
  heal_at: 353998
story:
- at_ms: 118000
  fault:
    sleep:
      target: leader
      ms: 35756
- at_ms: 201944
  fault:
    isolate:
      target: leader
      ms: 34847
