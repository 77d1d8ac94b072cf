scenario: The lag of a replica includes what a primary in failsafe mode writes after its lease has expired.
source: promise P2
cluster:
  seed: 10000191972
  nodes: 5
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 2
    failsafe_mode: true
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 3
  voters_max: 5
  adopts: nothing
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 2500
  wal_flush_ms_max: 0
  ppm:
  - -4900
  - -4900
  - 4900
  - 4900
  - -4900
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
  write_ms_max: 30
  heal_at: 79781
story:
- at_ms: 2
  fault:
    cut_one_way:
      from: 4
      to: 3
      ms: 3969
- at_ms: 7949
  fault:
    restart:
      target: leader
- at_ms: 24897
  fault:
    freeze:
      target: leader
      ms: 5066
- at_ms: 29588
  fault:
    isolate:
      target: n3
      ms: 5000
- at_ms: 29622
  fault:
    isolate:
      target: n4
      ms: 5000
- at_ms: 29629
  fault:
    isolate:
      target: n2
      ms: 5000
