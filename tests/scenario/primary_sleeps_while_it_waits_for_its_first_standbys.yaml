scenario: >-
  The host of a restarted primary sleeps while the primary waits for its first standbys. The first
  commits after the sleep still wait for a standby.
source: found by the simulator, seed 10000122201
cluster:
  seed: 10000122201
  nodes: 5
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
  methods:
  - pitr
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
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - -4900
  - 0
  - 2486
  - 1340
  - 4900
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
  stream_ms_max: 400
  write_ms_max: 30
  heal_at: 29610
story:
- at_ms: 4047
  fault:
    fail_operations:
      target: n1
      count: 3
- at_ms: 10689
  fault:
    freeze:
      target: leader
      ms: 6701
- at_ms: 11439
  fault:
    stop:
      target: arbiter
      ms: 2305
- at_ms: 14306
  fault:
    reinitialize:
      target: n2
- at_ms: 14549
  fault:
    power_cut:
      target: leader
      ms: 2069
- at_ms: 18151
  fault:
    kill_postgres:
      target: n2
- at_ms: 18204
  fault:
    cancel_build:
      target: leader
- at_ms: 18634
  fault:
    sleep:
      target: leader
      ms: 1880
