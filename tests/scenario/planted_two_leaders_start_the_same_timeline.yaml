scenario: A former leader rejoins a leader that could have chosen the same timeline number.
source: the mutation timelines_with_equal_ids_are_assumed_identical
cluster:
  seed: 1798516599003
  nodes: 3
  config:
    synchronous_mode: false
    ttl: 10
    loop_wait: 1
    retry_timeout: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: true
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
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
- at_ms: 19724
  fault: switchover
- at_ms: 22370
  fault:
    isolate:
      target: n1
      ms: 12000
