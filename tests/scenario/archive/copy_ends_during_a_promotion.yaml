scenario: >-
  A new replica starts after the leader has archived its new history, but before it has reported
  that timeline. The replica gets a fixed target, and is restarted to follow the new timeline.
source: the faults of surus sim --seed 10000138768 --clustered, with other timing
cluster:
  seed: 22
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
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
  look_ms_max: 1500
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
  flush_ms_max: 8
  start_ms_max: 3000
  copy_ms_max: 500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 21523
story:
- at_ms: 11141
  fault:
    kill_postgres:
      target: leader
- at_ms: 12937
  fault:
    wipe_state:
      target: n0
      ms: 1040
- at_ms: 17523
  fault:
    remove_data:
      target: arbiter
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 0
  restore_free_bytes: null
  tcp_backoff: true
  archive:
    lag_ms: 0
