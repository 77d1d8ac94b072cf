scenario: >-
  The first leader's daemon crashes while adopting existing data, and the operator requests a
  restart as soon as the daemon is back. No cluster exists yet that could be paused, so the adoption
  continues.
source: surus sim --seed 9507265
cluster:
  seed: 9507265
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: running
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm:
  - 4900
  - 0
  - 2885
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 180
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 30
  heal_at: 14731
story:
- at_ms: 0
  fault:
    comes_late:
      node: 1
      ms: 23461
- at_ms: 4731
  fault:
    sleep:
      target: n2
      ms: 3122
- at_ms: 5401
  fault:
    sleep:
      target: arbiter
      ms: 1349
- at_ms: 9027
  fault:
    kill_daemon:
      target: leader
      back_ms: 4578
- at_ms: 13731
  fault:
    restart:
      target: leader
- at_ms: 60000
  expect:
    leader: some
    well: true
