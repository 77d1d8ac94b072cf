scenario: >-
  A standby leader is copied again, and reports its new timeline before its build has ended. The replica's comparison
  fails once more in that moment, and is repeated as soon as the build ends.
source: promise P12; surus sim --seed 2003348 --nodes 2
cluster:
  seed: 2003348
  nodes: 2
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
      other_site:
        type: physical
        cluster_type: primary
    standby_cluster:
      host: elsewhere
      port: 5432
      restore_command: fetch other-site %f %p
    peer_cluster:
      host: elsewhere
      port: 5432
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
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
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
  stream_ms_max: 15
  write_ms_max: 30
  heal_at: 53742
story:
- at_ms: 8342
  fault:
    reinitialize:
      target: n1
- at_ms: 10872
  fault:
    power_cut:
      target: n1
      ms: 263
- at_ms: 18820
  fault:
    power_cut:
      target: n1
      ms: 3581
- at_ms: 22382
  fault:
    kill_daemon:
      target: leader
      back_ms: 3123
- at_ms: 26370
  fault:
    isolate:
      target: arbiter
      ms: 3080
- at_ms: 33198
  fault:
    sites_change:
      ms: 11045
- at_ms: 40501
  fault:
    reinitialize:
      target: leader
- at_ms: 42907
  fault:
    remote_down:
      ms: 8241
- at_ms: 43175
  fault:
    cancel_build:
      target: leader
- at_ms: 52742
  fault:
    remote_down:
      ms: 472
