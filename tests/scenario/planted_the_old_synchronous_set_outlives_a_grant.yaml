scenario: >-
  Breaks P2 under the mutation `ranking_ignores_synchronous_set`.
source: scripts/mutations and tests/faults/failover.toml
cluster:
  seed: 131
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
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
  start_ms_max: 3000
  copy_ms_max: 4000
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 14033
story:
- at_ms: 11048
  fault:
    isolate:
      target: leader
      ms: 2070
- at_ms: 13033
  fault:
    cut_one_way:
      from: 1
      to: 2
      ms: 3048
