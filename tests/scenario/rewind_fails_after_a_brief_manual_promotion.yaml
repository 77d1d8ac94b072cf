scenario: >-
  A standby is promoted manually to the timeline of the new leader, and no poll sees it. Its
  rewind fails and the leader starts another timeline. The standby must still be repaired.
source: found by the simulator, seed 10000147198
cluster:
  seed: 10000147198
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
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
  operation_ms_max: 25
  wal_flush_ms_max: 20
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
  start_ms_max: 3000
  copy_ms_max: 4000
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 19146
story:
- at_ms: 13209
  fault:
    kill_postgres:
      target: n0
- at_ms: 14388
  fault:
    stop:
      target: leader
      ms: 4948
- at_ms: 15607
  fault:
    pause:
      ms: 545
- at_ms: 15637
  fault:
    promote_by_hand:
      target: arbiter
- at_ms: 15868
  fault:
    pause:
      ms: 11356
- at_ms: 18146
  fault:
    stop:
      target: leader
      ms: 10476
