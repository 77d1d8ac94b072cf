scenario: >-
  Breaks P1 under the mutation `remote_is_not_rechecked_after_config_change`.
source: scripts/mutations and tests/faults/standby_cluster.toml
cluster:
  seed: 1798541344001
  nodes: 3
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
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
  operation_ms_max: 2500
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
  heal_at: 50000
story:
- at_ms: 35000
  fault:
    sites_change:
      ms: 800
- at_ms: 36400
  fault:
    section_slips:
      ms: 12000
