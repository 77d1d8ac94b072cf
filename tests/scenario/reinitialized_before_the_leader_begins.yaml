scenario: >-
  An operator requests a failover to a lagging replica and reinitializes the most advanced member.
  The new leader fails before it is promoted.
source: promise P7; found by the simulator (seed 1002455)
cluster:
  seed: 1002455
  nodes: 5
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 20
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - -4900
  - 2060
  - -4900
  - 0
  - 1869
  link_profile:
    delay_min: 1
    delay_max: 9
    lost: 11
    doubled: 3
    late: 35
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 43135
story:
- at_ms: 8077
  fault:
    sleep:
      target: leader
      ms: 8362
- at_ms: 10613
  fault:
    order:
      target: n2
      failover: true
      in_ms: 600000
- at_ms: 12658
  fault:
    power_cut:
      target: n2
      ms: 3502
- at_ms: 22865
  fault:
    isolate:
      target: leader
      ms: 2459
- at_ms: 27479
  fault:
    order:
      target: n4
      failover: false
      in_ms: 600000
- at_ms: 28132
  fault:
    reinitialize:
      target: n0
- at_ms: 28682
  fault:
    power_cut:
      target: leader
      ms: 9000
