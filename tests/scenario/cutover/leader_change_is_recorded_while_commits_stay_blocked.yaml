scenario: >-
  The only server is elected again in strict synchronous mode, so its commits stay blocked. The
  phases of that change are recorded a minute later, and nothing else is written.
source: >-
  surus sim --seed 10000207904 --faults
  restore,major_upgrade,kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover
cluster:
  seed: 10000207904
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
    synchronous_mode_strict: true
    synchronous_node_count: 1
    failsafe_mode: true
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
  witnesses: 2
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
  heal_at: 38551
story:
- at_ms: 16456
  fault:
    kill_daemon:
      target: n0
      back_ms: 14314
cutovers:
- at_ms: 12621
  request: overwrite
- at_ms: 16197
  request: switch
- at_ms: 19733
  request: undo
- at_ms: 23434
  request: cancel
