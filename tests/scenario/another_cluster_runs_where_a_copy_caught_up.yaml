scenario: >-
  While the daemon of a member that is catching up is down, a different cluster is started on its
  data directory. The build stops and operator action is requested.
source: surus sim --seed 3010564
cluster:
  seed: 3010564
  nodes: 5
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  voters_max: 5
  adopts: nothing
  look_ms_max: 20
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - -4900
  - -2382
  - 4900
  - 0
  - -4900
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 360
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 30
  heal_at: 15359
story:
- at_ms: 10133
  fault:
    kill_daemon:
      target: n3
      back_ms: 5456
- at_ms: 14359
  fault:
    stranger:
      target: n3
      runs: true
