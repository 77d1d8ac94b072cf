scenario: >-
  Breaks P1 under the mutation `renewal_is_acknowledged_without_quorum`.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 16
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    synchronous_mode_strict: false
    synchronous_node_count: 1
    failsafe_mode: true
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  has_consumer: false
  one_disk: false
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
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
  write_ms_max: 120
  heal_at: 28913
story:
- at_ms: 20333
  fault:
    sleep:
      target: n0
      ms: 34800
