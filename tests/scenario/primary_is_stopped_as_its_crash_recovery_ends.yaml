scenario: >-
  A primary is stopped during its crash recovery, and accepts writes between two reports. A base
  backup that lacks those commits is not promoted while the primary is away.
source: surus sim --seed 7217000660 --clustered
cluster:
  seed: 7217000660
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
  methods:
  - pitr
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
  look_ms_max: 200
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 200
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
  start_ms_max: 3000
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 23397
story:
- at_ms: 11537
  fault:
    kill_daemon:
      target: n2
      back_ms: 2295
- at_ms: 14878
  fault:
    stop:
      target: n0
      ms: 7754
