scenario: >-
  The quorum returns while the primary is still suspended. The primary does not remove its
  synchronous standby on the evidence of its last poll.
source: found by the simulator, seed 10000131798
cluster:
  seed: 10000131798
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
  voters_max: 5
  adopts: running
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - 4900
  - -4900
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
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 27040
story:
- at_ms: 4396
  fault:
    kill_postgres:
      target: n0
- at_ms: 7172
  fault:
    sleep:
      target: arbiter
      ms: 3120
- at_ms: 8974
  fault:
    power_cut:
      target: leader
      ms: 1243
- at_ms: 17187
  fault:
    kill_postgres:
      target: arbiter
- at_ms: 17263
  fault:
    stick_disk:
      target: n2
      ms: 13252
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 0
  restore_free_bytes: null
  tcp_backoff: true
  archive:
    lag_ms: 1000
