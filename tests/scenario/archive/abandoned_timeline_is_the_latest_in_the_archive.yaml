scenario: >-
  A leader archives a timeline and is lost before it records it. The next history is archived
  late. Every member ends on the timeline of the next leader.
source: surus sim --seed 10000202788 --clustered
cluster:
  seed: 10000202788
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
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
  flush_ms_max: 8
  start_ms_max: 400
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 25026
story:
- at_ms: 12673
  fault:
    sites_change:
      ms: 4304
- at_ms: 12816
  fault:
    freeze:
      target: n0
      ms: 2123
- at_ms: 16026
  fault:
    isolate:
      target: leader
      ms: 3035
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms:
  - 19504
  - 73854
  rewind_fails_ms: 0
  restore_free_bytes: null
  tcp_backoff: false
  archive:
    lag_ms: 0
    hangs_ms:
    - 17856
    - 25026
