scenario: >-
  Breaks P2 under the mutation `quorum_setting_changes_before_raft_log_covers_it`.
source: scripts/mutations and tests/faults/sync.toml
cluster:
  seed: 24
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: quorum
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  watchdog: false
  has_consumer: false
  one_disk: false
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
  start_ms_max: 400
  copy_ms_max: 500
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 23849
story:
- at_ms: 15197
  fault:
    hang_operations:
      target: n2
      count: 1
- at_ms: 19849
  fault:
    wipe_state:
      target: n2
      ms: 1211
