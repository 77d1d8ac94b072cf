scenario: >-
  An elected standby is restarted because its restore_command hangs. Its recovery exceeds
  primary_start_timeout, so it gives way to another member.
source: surus sim --seed 10000166527 --nodes 5 --clustered
cluster:
  seed: 10000166527
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_node_count: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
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
  start_ms_max: 3000
  copy_ms_max: 500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 26567
story:
- at_ms: 15851
  fault:
    power_cut:
      target: leader
      ms: 9677
long_steps:
- at_ms: 14544
  step: checkpoint
  ms: 125212
  during:
    after_ms: 3078
    fault:
      power_cut:
        target: n2
        ms: 32247
- at_ms: 14544
  step: shutdown
  ms: 45263
  during:
    after_ms: 5923
    fault:
      stop:
        target: n2
        ms: 48551
- at_ms: 14544
  step: recovery
  ms: 829136
  during:
    after_ms: 1164
    fault:
      kill_postgres:
        target: n0
- at_ms: 15851
  step: base_backup
  ms: 55505
  progress_ms: 13509
  during:
    after_ms: 14553
    fault:
      order:
        target: n2
        failover: true
        in_ms: 0
- at_ms: 17567
  step: restore
  ms: 146096
  during:
    after_ms: 15473
    fault:
      kill_daemon:
        target: leader
        back_ms: 2830
environment:
  wal_volume_bytes: 41146
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 10645
  restore_free_bytes: null
  tcp_backoff: false
  slow_receiver:
    node: 1
    at_ms: 10105
    ms: 16462
  archive:
    lag_ms: 1000
    hangs_ms:
    - 6864
    - 26567
