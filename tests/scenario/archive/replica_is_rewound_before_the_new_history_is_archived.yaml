scenario: >-
  A replica is rewound after a restore, while the archive has only the abandoned timeline.
  It follows the restored timeline, whose history pg_rewind has copied.
source: >-
  surus sim --seed 10000201410 --faults
  restore,major_upgrade,kill_daemon,freeze,power_cut,kill_postgres,isolate,switchover
cluster:
  seed: 10000201410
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
    synchronous_mode_strict: false
    synchronous_node_count: 1
    failsafe_mode: true
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: true
  has_consumer: false
  one_disk: false
  silent_power_cuts: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 2500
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
  write_ms_max: 400
  heal_at: 6000
story: []
cutovers:
- at_ms: 5428
  request: restore
- at_ms: 6811
  request: switch
- at_ms: 7332
  request: finish
- at_ms: 10977
  request: drill
- at_ms: 14684
  request: cancel_switch
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 15555
  restore_free_bytes: null
  tcp_backoff: false
  archive:
    lag_ms: 0
    fails_ms:
    - 11300
    - 15744
