scenario: >-
  Breaks P1 under the mutation `relinquished_lease_is_renewed`.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 10
  nodes: 3
  config:
    synchronous_mode: false
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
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
  heal_at: 162901
story:
- at_ms: 14044
  fault: switchover
- at_ms: 15397
  fault:
    cut_one_way:
      from: 2
      to: 0
      ms: 29313
- at_ms: 16632
  fault:
    cut_one_way:
      from: 1
      to: 0
      ms: 29313
