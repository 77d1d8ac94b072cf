scenario: >-
  In synchronous mode, an operator requests a failover to a lagging replica, which is never
  promoted. The old leader returns.
source: conformance HA-2, promise P2; found by the simulator (seed 1002007)
cluster:
  seed: 1002007
  nodes: 3
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: false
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
  - -1392
  - 4900
  - 4900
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
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 32444
story:
- at_ms: 3289
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 5659
- at_ms: 9061
  fault:
    stall_streams:
      ms: 6501
- at_ms: 13326
  fault:
    power_cut:
      target: leader
      ms: 15000
- at_ms: 19171
  fault:
    order:
      target: n1
      failover: true
      in_ms: 600000
- at_ms: 19574
  fault:
    power_cut:
      target: leader
      ms: 15000
