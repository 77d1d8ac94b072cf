scenario: >-
  A member is granted the lease and crashes. When it returns, a different cluster is running on its
  data directory. That server is not promoted.
source: surus sim --seed 9029062
cluster:
  seed: 9029062
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: false
  use_pg_rewind: true
  pre_promote: true
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 4900
  - -4900
  - -1755
  link_profile:
    delay_min: 1
    delay_max: 23
    lost: 40
    doubled: 12
    late: 7
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 39256
story:
- at_ms: 6862
  fault:
    journal:
      target: n2
      fate: dies_after
- at_ms: 17361
  fault:
    journal:
      target: arbiter
      fate: dies_before
- at_ms: 23153
  fault:
    stop:
      target: leader
      ms: 15432
- at_ms: 26398
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 3160
- at_ms: 28426
  fault:
    journal:
      target: n1
      fate: dies_before
- at_ms: 38256
  fault:
    stranger:
      target: n1
      runs: true
