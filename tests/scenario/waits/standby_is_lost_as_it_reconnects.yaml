scenario: A synchronous standby is removed although its last report contradicts its stream.
source: promise P10
cluster:
  seed: 10000183637
  nodes: 3
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive: {type: physical}
    synchronous_mode_strict: false
    synchronous_node_count: 1
    postgresql:
      parameters: {max_connections: 2000}
  methods: [initdb]
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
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
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm: [0, 0, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 56496
story:
- at_ms: 19666
  fault:
    isolate: {target: n1, ms: 6623}
- at_ms: 21631
  fault:
    kill_daemon: {target: leader, back_ms: 5385}
- at_ms: 27520
  fault:
    kill_daemon: {target: n2, back_ms: 13330}
