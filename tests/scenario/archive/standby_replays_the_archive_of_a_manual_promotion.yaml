scenario: >-
  A standby replays WAL that a manually promoted server has archived under the timeline ID of the
  leader. It protects that WAL until the operator reinitializes it.
source: found by the simulator, seed 10000154072
cluster:
  seed: 10000154072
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
  operation_ms_max: 300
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
  flush_ms_max: 400
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 18455
story:
- at_ms: 13216
  fault:
    isolate:
      target: leader
      ms: 3686
- at_ms: 14585
  fault:
    pause:
      ms: 3656
- at_ms: 15338
  fault:
    stop:
      target: leader
      ms: 8167
- at_ms: 16807
  fault:
    promote_by_hand:
      target: n2
- at_ms: 17455
  fault:
    pause:
      ms: 8096
environment:
  wal_volume_bytes: 8155
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 0
  restore_free_bytes: 16810600
  tcp_backoff: true
  archive:
    lag_ms: 1000
    fails_ms:
    - 8791
    - 10860
    hangs_ms:
    - 16290
    - 18455
