scenario: >-
  Breaks P1 under the mutation `late_release_ends_next_lease`.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 80
  nodes: 3
  config:
    primary_suspend_timeout: 0
    ttl: 3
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
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 60
  ppm:
  - -3234
  - 4900
  - -4084
  link_profile:
    delay_min: 1
    delay_max: 5
    lost: 34
    doubled: 7
    late: 29
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 23529
story:
- at_ms: 12275
  fault:
    fail_operations:
      target: leader
      count: 2
- at_ms: 13146
  fault:
    kill_daemon:
      target: n2
      back_ms: 1232
- at_ms: 17356
  fault:
    pause:
      ms: 4630
- at_ms: 18614
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 11320
- at_ms: 22276
  fault:
    kill_postgres:
      target: arbiter
- at_ms: 22529
  fault:
    kill_daemon:
      target: n0
      back_ms: 11932
