scenario: >-
  Breaks P7 under the mutation `standby_leader_keeps_lease_despite_missing_wal`.
source: scripts/mutations and tests/faults/standby_cluster.toml
cluster:
  seed: 1798541336004
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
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
  heal_at: 57613
story:
- at_ms: 21267
  fault:
    sites_change:
      ms: 7394
- at_ms: 25557
  fault:
    stop:
      target: n2
      ms: 3738
- at_ms: 26610
  fault:
    remote_down:
      ms: 8788
- at_ms: 29393
  fault:
    reinitialize:
      target: arbiter
- at_ms: 30601
  fault:
    sleep:
      target: leader
      ms: 8203
