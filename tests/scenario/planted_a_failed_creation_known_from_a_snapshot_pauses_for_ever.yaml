scenario: >-
  Breaks P7 under the mutation `bootstrap_failure_from_snapshot_blocks_forever`.
source: scripts/mutations and tests/faults/bootstrap.toml
cluster:
  seed: 2592
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: true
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
  heal_at: 13364
story:
- at_ms: 170
  fault:
    cut_one_way:
      from: 0
      to: 2
      ms: 10548
- at_ms: 6305
  fault:
    fail_operations:
      target: leader
      count: 1
- at_ms: 9996
  fault:
    stop:
      target: leader
      ms: 8604
- at_ms: 12364
  fault:
    sleep:
      target: n2
      ms: 4753
