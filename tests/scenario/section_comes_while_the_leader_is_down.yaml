scenario: >-
  A primary whose cluster is becoming a standby cluster is stopped by its guard before it can step
  down. It becomes the leader once more and steps down cleanly, after which other members are
  eligible.
source: surus sim --seed 2005232
cluster:
  seed: 2005232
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
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 4900
  - 0
  - 4900
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 60
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 49866
story:
- at_ms: 6465
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 3185
- at_ms: 15487
  fault:
    remote_replaced:
      ms: 6416
- at_ms: 16365
  fault:
    isolate:
      target: n1
      ms: 3770
- at_ms: 17300
  fault:
    isolate:
      target: n1
      ms: 192
- at_ms: 19882
  fault:
    sites_change:
      ms: 7973
- at_ms: 25528
  fault:
    freeze:
      target: n1
      ms: 3678
