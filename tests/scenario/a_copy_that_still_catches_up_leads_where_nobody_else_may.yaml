scenario: >-
  A replica that is still catching up becomes the leader when no other member is eligible.
source: >-
  surus sim --seed 12001934: an unfinished replica was never a candidate, and a build never finishes
  without a leader
cluster:
  seed: 12001934
  nodes: 5
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 2
    failsafe_mode: true
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - 0
  - 0
  - 0
  - 0
  - 0
  link_profile:
    delay_min: 1
    delay_max: 39
    lost: 11
    doubled: 21
    late: 9
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 18610
story:
- at_ms: 5644
  fault:
    fail_operations:
      target: leader
      count: 2
- at_ms: 7188
  fault:
    patch:
      synchronous_node_count: 1
- at_ms: 9645
  fault:
    patch:
      synchronous_node_count: 1
- at_ms: 10414
  fault:
    isolate:
      target: leader
      ms: 27583
- at_ms: 12525
  fault:
    kill_postgres:
      target: n3
- at_ms: 17610
  fault:
    stranger:
      target: leader
      runs: false
