scenario: >-
  A scheduled switchover whose candidate cannot take over is attempted once, not repeatedly (P7).
source: surus sim --seed 1013897
cluster:
  seed: 1013897
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm:
  - -3473
  - 0
  - 320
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
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 36662
story:
- at_ms: 8883
  fault:
    power_cut:
      target: arbiter
      ms: 2708
- at_ms: 13811
  fault:
    fail_operations:
      target: leader
      count: 1
- at_ms: 14382
  fault:
    cut_one_way:
      from: 1
      to: 0
      ms: 9189
- at_ms: 15635
  fault:
    kill_postgres:
      target: leader
- at_ms: 16259
  fault:
    patch:
      ttl: 30
- at_ms: 16540
  fault:
    freeze:
      target: leader
      ms: 20122
- at_ms: 17512
  fault:
    order:
      target: n0
      failover: false
      in_ms: 2000
- at_ms: 17716
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 147
- at_ms: 18390
  fault:
    power_cut:
      target: leader
      ms: 6000
