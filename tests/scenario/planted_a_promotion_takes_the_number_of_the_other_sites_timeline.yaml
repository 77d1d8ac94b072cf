scenario: >-
  Breaks P7 under the mutation `promotion_reuses_remote_timeline_id`.
source: scripts/mutations and tests/faults/standby_cluster.toml
cluster:
  seed: 128
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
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
  has_consumer: false
  one_disk: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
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
  flush_ms_max: 8
  start_ms_max: 3000
  copy_ms_max: 500
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 27440
story:
- at_ms: 10316
  fault:
    sites_change:
      ms: 4811
- at_ms: 13025
  fault:
    section_slips:
      ms: 4603
- at_ms: 17655
  fault:
    sites_change:
      ms: 7383
- at_ms: 18428
  fault:
    isolate:
      target: leader
      ms: 3617
