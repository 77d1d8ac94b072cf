scenario: A host sleeps during its promotion, and starts an unreserved timeline when it wakes.
source: seed 10000129167
cluster:
  seed: 10000129167
  nodes: 5
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: false
  pre_promote: true
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm:
  - 617
  - -4900
  - 4900
  - -4536
  - -4900
  link_profile:
    delay_min: 1
    delay_max: 4
    lost: 0
    doubled: 0
    late: 0
  operations_fail: 0
  flush_ms_max: 232
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 120
  heal_at: 160082
story:
- at_ms: 14341
  fault:
    isolate:
      target: leader
      ms: 54345
- at_ms: 41816
  fault:
    freeze:
      target: n1
      ms: 15964
- at_ms: 74180
  fault: switchover
- at_ms: 79434
  fault:
    sleep:
      target: leader
      ms: 70263
- at_ms: 97795
  fault:
    stop:
      target: n2
      ms: 2646
- at_ms: 159082
  fault:
    stop:
      target: leader
      ms: 19019
