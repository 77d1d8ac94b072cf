scenario: A replica is cut off while its leader is repaired, and both sites have a timeline 2.
source: seed 20261237925
cluster:
  seed: 20261237925
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: quorum
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
    standby_cluster:
      host: elsewhere
      port: 5432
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
  heal_at: 30475
story:
- at_ms: 17538
  fault:
    sites_change:
      ms: 7103
- at_ms: 19938
  fault:
    isolate:
      target: arbiter
      ms: 12346
- at_ms: 24252
  fault: both_sites_write
