scenario: >-
  The restore_command of the next leader hangs when its promotion begins. The restart without
  the archive interrupts no replay.
source: >-
  surus sim --seed 10000202445 --faults
  long_step,kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover
cluster:
  seed: 10000202445
  nodes: 3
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
    synchronous_node_count: 1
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
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 6000
story: []
long_steps:
- at_ms: 12659
  step: checkpoint
  ms: 37280
  during:
    after_ms: 10121
    fault:
      power_cut:
        target: n0
        ms: 57309
- at_ms: 12659
  step: promotion
  ms: 55808
  during:
    after_ms: 19524
    fault:
      restart:
        target: leader
- at_ms: 0
  step: base_backup
  ms: 305627
  during:
    after_ms: 19404
    fault:
      power_cut:
        target: leader
        ms: 34153
environment:
  wal_volume_bytes: null
  checkpoint_ms: 24902
  archiver_fails_ms: null
  rewind_fails_ms: 0
  restore_free_bytes: 16823976
  tcp_backoff: false
  archive:
    lag_ms: 15000
    hangs_ms:
    - 12923
    - 47441
