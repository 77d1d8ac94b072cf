scenario: A switchover does not wait for a replica that still receives the previous timeline.
source: promise P10
cluster:
  seed: 10000117241
  nodes: 3
  config:
    ttl: 30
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
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm: [0, 4900, 0]
  link_profile: {delay_min: 1, delay_max: 49, lost: 13, doubled: 18, late: 10}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 207558
story:
- at_ms: 4541
  fault:
    kill_daemon: {target: leader, back_ms: 40711}
- at_ms: 10527
  fault:
    power_cut: {target: leader, ms: 46839}
- at_ms: 19008
  fault:
    stall_streams: {ms: 52099}
- at_ms: 39716
  fault:
    patch: {synchronous_mode_strict: true, check_timeline: false}
- at_ms: 40404
  fault:
    isolate: {target: leader, ms: 16158}
- at_ms: 40699
  fault:
    kill_daemon: {target: arbiter, back_ms: 2501}
- at_ms: 52375
  fault:
    power_cut: {target: leader, ms: 90000}
- at_ms: 62399
  fault:
    power_cut: {target: n2, ms: 8889}
- at_ms: 168213
  fault:
    order: {target: n0, failover: false, in_ms: 2000}
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 18786
  restore_free_bytes: 16822502
  tcp_backoff: false
  slow_receiver: {node: 2, at_ms: 66443, ms: 141115}
