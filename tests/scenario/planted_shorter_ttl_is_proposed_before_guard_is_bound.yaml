scenario: >-
  Breaks P1 under the mutation `shorter_ttl_is_proposed_before_guard_is_bound`.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 100
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    synchronous_mode: true
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: true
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
  heal_at: 12892
story:
- at_ms: 11892
  fault:
    patch:
      ttl: 2
