scenario: >-
  The leader's daemon is frozen in the switchover of a rolling restart, and a replica is lost
  meanwhile. The switchover is rejected instead of being repeated.
source: >-
  surus sim --seed 10000102724 --faults
  rolling_restart,cancel_rolling_restart,kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover
cluster:
  seed: 10000102724
  nodes: 3
  config:
    ttl: 30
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
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: true
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 2500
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
  write_ms_max: 400
  heal_at: 356143
story:
- at_ms: 103385
  fault:
    rolling_restart:
      in_place: false
      switch_back: true
- at_ms: 146917
  fault:
    freeze:
      target: leader
      ms: 39822
- at_ms: 157468
  fault:
    power_cut:
      target: n2
      ms: 147470
