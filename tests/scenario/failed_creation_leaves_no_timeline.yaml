scenario: >-
  The first attempt to initialize the cluster restored a backup and started a new timeline. The
  second attempt ran initdb. A lagging member still must not become the leader.
source: surus sim --seed 9641301
cluster:
  seed: 9641301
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
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm:
  - -4900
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
  stream_ms_max: 40
  write_ms_max: 30
  heal_at: 32289
story:
- at_ms: 1
  fault:
    cut_one_way:
      from: 1
      to: 2
      ms: 10545
- at_ms: 9048
  fault:
    fail_operations:
      target: leader
      count: 3
- at_ms: 12712
  fault:
    journal:
      target: n1
      fate: dies_before
- at_ms: 15781
  fault:
    kill_daemon:
      target: n0
      back_ms: 828
- at_ms: 17071
  fault:
    power_cut:
      target: leader
      ms: 6000
- at_ms: 23471
  fault:
    fail_operations:
      target: leader
      count: 1
- at_ms: 27006
  fault:
    stall_streams:
      ms: 3263
- at_ms: 29453
  fault:
    power_cut:
      target: leader
      ms: 8000
