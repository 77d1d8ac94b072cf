scenario: >-
  A suspended host resumes after its lease has expired and the operator has chosen another member as
  the leader.
source: surus sim --seed 1797787128045 --vary tests/scenario
cluster:
  seed: 1797787128045
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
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
    delay_max: 31
    lost: 35
    doubled: 29
    late: 6
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 42693
story:
- at_ms: 9286
  fault:
    freeze:
      target: leader
      ms: 34688
- at_ms: 9559
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 1695
- at_ms: 12997
  fault:
    stick_disk:
      target: leader
      ms: 8165
- at_ms: 14091
  fault:
    sleep:
      target: leader
      ms: 4530
- at_ms: 18652
  fault:
    order:
      target: n2
      failover: false
      in_ms: 2000
