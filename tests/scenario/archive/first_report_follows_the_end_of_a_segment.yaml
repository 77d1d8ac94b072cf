scenario: >-
  A primary makes its first report just after it has completed a segment, and loses its data before
  that segment is archived. Its successor reports the gap.
source: found by the simulator, seed 10000124368
cluster:
  seed: 10000124368
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    failsafe_mode: true
  methods:
  - pitr
  has_script: false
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
  look_ms_max: 20
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - 4900
  - -951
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
  write_ms_max: 120
  heal_at: 7719
story:
- at_ms: 6684
  fault:
    patch:
      ttl: 30
      synchronous_mode: true
- at_ms: 6719
  fault:
    remove_data:
      target: leader
environment:
  wal_volume_bytes: null
  checkpoint_ms: 21313
  archiver_fails_ms:
  - 2030
  - 19610
  rewind_fails_ms: 0
  restore_free_bytes: 16830065
  tcp_backoff: false
  slow_receiver:
    node: 2
    at_ms: 6530
    ms: 14310
  archive:
    lag_ms: 0
