scenario: >-
  A leader that has lost its data releases its lease while no majority is reachable, and restarts
  before the lease has expired. It does not act as the leader on a copy made since.
source: surus sim --seed 1103711
cluster:
  seed: 1103711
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
  pre_promote: true
  has_tool: false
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
  heal_at: 46296
story:
- at_ms: 5506
  fault:
    kill_daemon:
      target: n2
      back_ms: 30604
- at_ms: 15393
  fault:
    freeze:
      target: arbiter
      ms: 104232
- at_ms: 19478
  fault:
    remove_data:
      target: leader
- at_ms: 32000
  fault:
    kill_daemon:
      target: leader
      back_ms: 1000
