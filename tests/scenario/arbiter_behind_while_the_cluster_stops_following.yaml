scenario: >-
  The arbiter's disk hangs while the cluster stops following the remote site. The new primary
  accepts writes and fails before the arbiter has applied the change. Those writes still constrain
  the next leader election.
source: surus sim --seed 1797904543236 --vary tests/scenario
cluster:
  seed: 1797904543236
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    standby_cluster:
      host: elsewhere
      port: 5432
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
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
  heal_at: 20464
story:
- at_ms: 12690
  fault:
    section_slips:
      ms: 10673
- at_ms: 13179
  fault:
    stall_streams:
      ms: 7601
- at_ms: 15665
  fault:
    sites_change:
      ms: 9372
- at_ms: 15746
  fault:
    stick_disk:
      target: arbiter
      ms: 3180
