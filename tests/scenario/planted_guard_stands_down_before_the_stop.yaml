scenario: >-
  Breaks P1 under the mutation `guard_is_disarmed_before_postgres_stops`.
source: scripts/mutations and tests/faults/guard.toml
cluster:
  seed: 103
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: quorum
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
    failsafe_mode: true
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 2
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 2500
  wal_flush_ms_max: 0
  ppm:
  - -4900
  - 4900
  - 4900
  link_profile:
    delay_min: 1
    delay_max: 56
    lost: 35
    doubled: 27
    late: 10
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 400
  heal_at: 47191
story:
- at_ms: 5025
  fault:
    sleep:
      target: leader
      ms: 5069
- at_ms: 17632
  fault:
    patch:
      maximum_lag_on_failover: 960
- at_ms: 17824
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 1277
- at_ms: 17981
  fault:
    kill_daemon:
      target: leader
      back_ms: 3438
- at_ms: 23836
  fault:
    patch:
      maximum_lag_on_failover: 1048576
      primary_start_timeout: 2
- at_ms: 24550
  fault:
    patch:
      primary_start_timeout: 2
- at_ms: 24555
  fault:
    fail_operations:
      target: n0
      count: 3
- at_ms: 25127
  fault:
    isolate:
      target: n1
      ms: 9000
- at_ms: 25174
  fault:
    reinitialize:
      target: n1
- at_ms: 25534
  fault:
    isolate:
      target: n2
      ms: 9000
- at_ms: 26218
  fault:
    cancel_build:
      target: n1
- at_ms: 41029
  fault:
    isolate:
      target: n2
      ms: 6000
- at_ms: 41167
  fault:
    isolate:
      target: n1
      ms: 6000
