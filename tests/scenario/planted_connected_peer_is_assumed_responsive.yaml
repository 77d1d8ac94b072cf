scenario: >-
  Breaks P7 under the mutation `connected_peer_is_assumed_responsive`.
source: scripts/mutations and tests/faults/raft.toml
cluster:
  seed: 101
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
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
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 18926
story:
- at_ms: 10635
  fault:
    isolate:
      target: n2
      ms: 3028
- at_ms: 17826
  fault:
    isolate:
      target: n2
      ms: 3937
- at_ms: 17874
  fault:
    replace:
      target: n2
      ms: 9617
- at_ms: 17926
  fault:
    stop:
      target: leader
      ms: 980
