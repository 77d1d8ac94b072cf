scenario: A restore begins after a standby cluster is promoted and before its leader starts a timeline.
source: >-
  surus sim --seed 459 --faults
  restore,major_upgrade,kill_daemon,freeze,power_cut,kill_postgres,cut_one_way,isolate,stick_disk,journal,switchover,stop,stall_streams,fail_operations,hang_operations
cluster:
  seed: 459
  nodes: 3
  config:
    ttl: 5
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
    standby_cluster:
      host: elsewhere
      port: 5432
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
  look_ms_max: 20
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - -2719
  - 0
  - 1833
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
  write_ms_max: 30
  heal_at: 26766
story:
- at_ms: 7036
  fault: switchover
- at_ms: 7468
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 1341
- at_ms: 9239
  fault:
    stop:
      target: leader
      ms: 15557
- at_ms: 10656
  fault:
    power_cut:
      target: leader
      ms: 5017
- at_ms: 10949
  fault:
    journal:
      target: leader
      fate: refuses
- at_ms: 14927
  fault:
    fail_operations:
      target: arbiter
      count: 3
cutovers:
- at_ms: 13923
  request: restore
- at_ms: 14157
  request: switch
- at_ms: 17409
  request: undo
- at_ms: 19442
  request: cancel
