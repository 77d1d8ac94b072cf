scenario: >-
  A switchover waits for a long checkpoint while the replicas take turns in being ahead. The
  leader does not write a journal record for each change.
source: found by the simulator, seed 10000154303
cluster:
  seed: 10000154303
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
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
  witnesses: 0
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
  start_ms_max: 800
  copy_ms_max: 4000
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 20920
story:
- at_ms: 19920
  fault:
    wipe_state:
      target: n0
      ms: 2991
long_steps:
- at_ms: 14572
  step: checkpoint
  ms: 8677925
  during:
    after_ms: 14118
    fault:
      stop:
        target: n1
        ms: 37921
- at_ms: 19605
  step: shutdown
  ms: 9632303
  progress_ms: 1040365
  during:
    after_ms: 16352
    fault:
      stop:
        target: n2
        ms: 2399
- at_ms: 14572
  step: recovery
  ms: 35739
  during:
    after_ms: 3706
    fault: switchover
- at_ms: 12600
  step: promotion
  ms: 321108
  during:
    after_ms: 15152
    fault:
      restart:
        target: n2
- at_ms: 12600
  step: rewind
  ms: 70227
  during:
    after_ms: 12471
    fault: switchover
- at_ms: 0
  step: restore
  ms: 110786
  during:
    after_ms: 17375
    fault:
      power_cut:
        target: n0
        ms: 27231
- at_ms: 19598
  step: upgrade
  ms: 118223
  during:
    after_ms: 13583
    fault:
      order:
        target: n2
        failover: true
        in_ms: 0
