scenario: >-
  The leader of a cluster that is becoming a standby cluster is partitioned before the Raft log
  records its demotion. The next leader is promoted and then steps down.
source: surus sim --seed 232 --clustered
cluster:
  seed: 232
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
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
  heal_at: 18648
story:
- at_ms: 10217
  fault:
    sites_change:
      ms: 7296
- at_ms: 17648
  fault:
    isolate:
      target: leader
      ms: 3988
