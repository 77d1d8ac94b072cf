scenario: A former primary that an operator has promoted again can lead, although a replica has followed its new timeline.
source: promise P7
cluster:
  seed: 10000198921
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: true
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
  look_ms_max: 300
  reload_ms_max: 3000
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm:
  - 4900
  - -4358
  - -4900
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 49
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 18341
story:
- at_ms: 3075
  fault:
    reinitialize:
      target: n1
- at_ms: 5468
  fault:
    kill_daemon:
      target: leader
      back_ms: 2364
- at_ms: 6123
  fault:
    fail_operations:
      target: leader
      count: 3
- at_ms: 6986
  fault:
    isolate:
      target: leader
      ms: 2301
- at_ms: 10433
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 2163
- at_ms: 12187
  fault:
    pause:
      ms: 6126
- at_ms: 17341
  fault:
    promote_by_hand:
      target: n0
