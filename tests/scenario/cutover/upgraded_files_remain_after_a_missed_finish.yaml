scenario: A member is down from the undo of an upgrade until the next restore, and keeps the upgraded files.
source: seed 10000177846
cluster:
  seed: 10000177846
  nodes: 3
  config:
    ttl: 2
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
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: true
  has_tool: true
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
  wal_flush_ms_max: 5
  ppm:
  - 4900
  - 4900
  - 0
  link_profile:
    delay_min: 1
    delay_max: 37
    lost: 38
    doubled: 29
    late: 29
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 400
  heal_at: 19029
story:
- at_ms: 11458
  fault:
    power_cut:
      target: leader
      ms: 6000
cutovers:
- at_ms: 6395
  request: upgrade
- at_ms: 9682
  request: undo
- at_ms: 12616
  request: finish
- at_ms: 16025
  request: restore
- at_ms: 18504
  request: switch
- at_ms: 22401
  request: undo
- at_ms: 26392
  request: cancel
