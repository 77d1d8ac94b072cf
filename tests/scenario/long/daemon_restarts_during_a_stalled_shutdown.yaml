scenario: The daemon is killed during a shutdown that stands still. The next daemon waits for it.
source: seed 10000129119
cluster:
  seed: 10000129119
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  watchdog: false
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
  heal_at: 14457
story:
- at_ms: 13019
  fault:
    stop:
      target: leader
      ms: 9305
- at_ms: 13457
  fault:
    kill_daemon:
      target: n0
      back_ms: 13405
long_steps:
- at_ms: 1
  step: shutdown
  ms: 99258
  progress_ms: 547
- at_ms: 0
  step: base_backup
  ms: 821935
- at_ms: 13019
  step: upgrade
  ms: 46864
