scenario: >-
  Breaks P2 under the mutation `standby_section_waives_acknowledged_commits`.
source: scripts/mutations and tests/faults/standby_cluster.toml
cluster:
  seed: 1798541339000
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    synchronous_mode: true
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
  look_ms_max: 200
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
  heal_at: 33681
story:
- at_ms: 11993
  fault:
    sites_change:
      ms: 6356
- at_ms: 15587
  fault:
    stall_streams:
      ms: 8046
- at_ms: 18774
  fault:
    section_slips:
      ms: 6545
- at_ms: 19445
  fault:
    power_cut:
      target: leader
      ms: 10808
