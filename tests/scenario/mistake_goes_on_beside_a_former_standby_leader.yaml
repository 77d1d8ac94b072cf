scenario: >-
  A misconfiguration of the two sites persists while a former standby leader still streams from the
  remote site.
source: surus sim --seed 9203211
cluster:
  seed: 9203211
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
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
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 4900
  - -4900
  - -2694
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 271
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 30
  heal_at: 46200
story:
- at_ms: 8176
  fault:
    freeze:
      target: n0
      ms: 31
- at_ms: 8552
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 9991
- at_ms: 13409
  fault:
    sites_change:
      ms: 11622
- at_ms: 15798
  fault:
    journal:
      target: leader
      fate: dies_before
- at_ms: 16214
  fault: both_sites_write
