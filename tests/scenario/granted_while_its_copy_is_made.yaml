scenario: >-
  In synchronous mode, an operator requests a failover to a member that is still being built, and
  its host loses power before the promotion. The state from before the failover applies again (P7).
source: surus sim --seed 1010345
cluster:
  seed: 1010345
  nodes: 5
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 2
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: running_with_standby
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 60
  ppm:
  - 0
  - 0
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
  flush_ms_max: 297
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 400
  heal_at: 168107
story:
- at_ms: 0
  fault:
    stall_streams:
      ms: 38072
- at_ms: 6500
  fault:
    sleep:
      target: leader
      ms: 55185
- at_ms: 35901
  fault:
    power_cut:
      target: leader
      ms: 90000
- at_ms: 108107
  fault:
    order:
      target: n2
      failover: false
      in_ms: 600000
- at_ms: 108772
  fault:
    power_cut:
      target: leader
      ms: 90000
