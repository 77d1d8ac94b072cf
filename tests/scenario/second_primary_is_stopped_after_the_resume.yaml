scenario: The daemon of a manually promoted server is stopped after the resume, before the pause has ended.
source: seed 10000100219
cluster:
  seed: 10000100219
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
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
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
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
  heal_at: 26117
story:
- at_ms: 0
  fault:
    comes_late:
      node: 0
      ms: 29972
- at_ms: 7930
  fault:
    pause:
      ms: 12687
- at_ms: 17597
  fault:
    promote_by_hand:
      target: leader
- at_ms: 20135
  fault:
    freeze:
      target: leader
      ms: 3999
- at_ms: 23475
  fault:
    stick_disk:
      target: leader
      ms: 3586
- at_ms: 25117
  fault:
    stop:
      target: n2
      ms: 3322
