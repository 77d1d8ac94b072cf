scenario: >-
  A lagging replica begins to catch up just before all hosts lose power. It passes the position that
  first excluded it, but still lacks more than maximum_lag_on_failover.
source: promise P2
cluster:
  seed: 42
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    maximum_lag_on_failover: 960
    primary_start_timeout: 5
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 1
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
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 90000
story:
- at_ms: 14395
  fault:
    stall_streams:
      ms: 16000
- at_ms: 30406
  fault:
    power_cut:
      target: n2
      ms: 2000
- at_ms: 30685
  fault:
    power_cut:
      target: n1
      ms: 2000
- at_ms: 31001
  fault:
    power_cut:
      target: n0
      ms: 40000
