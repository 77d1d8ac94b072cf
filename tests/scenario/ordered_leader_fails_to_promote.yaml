scenario: >-
  In synchronous mode, the leader loses power, an operator requests a failover to a lagging replica,
  and the promotion fails once.
source: conformance HA-2, promise P7; found by the simulator (clustered, seed 1035966)
cluster:
  seed: 1035966
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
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
  start_ms_max: 400
  copy_ms_max: 500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 16554
story:
- at_ms: 10634
  fault:
    stall_streams:
      ms: 2430
- at_ms: 12240
  fault:
    fail_operations:
      target: n2
      count: 1
- at_ms: 12361
  fault:
    power_cut:
      target: leader
      ms: 9000
- at_ms: 15554
  fault:
    order:
      target: n2
      failover: false
      in_ms: 2000
