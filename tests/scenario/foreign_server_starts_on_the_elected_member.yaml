scenario: Another cluster's server replaces the standby that has just been elected. That member returns its lease.
source: found by the simulator, seed 10000174672
cluster:
  seed: 10000174672
  nodes: 5
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    postgresql:
      parameters:
        max_connections: 2000
    synchronous_cross_site: balanced
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
  witnesses: 1
  sites:
  - dc1
  - dc1
  - dc2
  - dc2
  - dc3
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 0
  - 0
  - 0
  - 0
  - 0
  link_profile:
    delay_min: 1
    delay_max: 46
    lost: 32
    doubled: 24
    late: 35
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 51394
story:
- at_ms: 14059
  fault:
    stick_disk:
      target: arbiter
      ms: 9677
- at_ms: 14598
  fault: switchover
- at_ms: 23073
  fault:
    kill_daemon:
      target: n0
      back_ms: 23082
- at_ms: 37981
  fault:
    tag:
      target: n2
      tag: nosync
- at_ms: 49198
  fault:
    stop:
      target: leader
      ms: 872
- at_ms: 50394
  fault:
    stranger:
      target: leader
      runs: true
