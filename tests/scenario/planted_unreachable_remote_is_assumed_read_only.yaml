scenario: >-
  Breaks P1 under the mutation `unreachable_remote_is_assumed_read_only`.
source: scripts/mutations and tests/faults/standby_cluster.toml
cluster:
  seed: 100
  nodes: 3
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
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
  has_tool: false
  watchdog: false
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
  heal_at: 61081
story:
- at_ms: 6858
  fault:
    sites_change:
      ms: 14816
- at_ms: 9368
  fault:
    freeze:
      target: leader
      ms: 15111
- at_ms: 12013
  fault: both_sites_write
- at_ms: 24332
  fault:
    remote_down:
      ms: 2145
