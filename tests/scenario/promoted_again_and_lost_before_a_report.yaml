scenario: >-
  The leader is promoted again under the same lease, and is lost before it reports a position.
  The WAL of the replicas on the new timeline does not keep them from being elected.
source: surus sim --seed 10000300571
cluster:
  seed: 10000300571
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: true
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: running_with_standby
  look_ms_max: 1500
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 60
  ppm:
  - 4900
  - 0
  - -1562
  link_profile:
    delay_min: 1
    delay_max: 59
    lost: 8
    doubled: 8
    late: 36
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 400
  heal_at: 73115
story:
- at_ms: 4812
  fault:
    fail_operations:
      target: n2
      count: 2
- at_ms: 9866
  fault:
    power_cut:
      target: leader
      ms: 398
- at_ms: 13843
  fault:
    freeze:
      target: leader
      ms: 38725
