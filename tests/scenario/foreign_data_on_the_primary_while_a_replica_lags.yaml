scenario: >-
  Another cluster replaces the primary's data. Its shutdown checkpoint must not make a lagging
  replica outside the quorum eligible.
source: found by the simulator, seed 10000118838
cluster:
  seed: 10000118838
  nodes: 3
  config:
    ttl: 30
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
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: true
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
  voters_max: 5
  adopts: running_with_standby
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - -4900
  - 0
  - -4900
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
  heal_at: 58434
story:
- at_ms: 1
  fault:
    cut_one_way:
      from: 1
      to: 2
      ms: 14617
- at_ms: 13650
  fault:
    kill_postgres:
      target: n2
- at_ms: 23670
  fault:
    cut_one_way:
      from: 0
      to: 1
      ms: 38095
- at_ms: 57434
  fault:
    stranger:
      target: leader
      runs: true
