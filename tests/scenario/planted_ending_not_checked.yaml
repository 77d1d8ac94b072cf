scenario: >-
  Breaks P1 under the mutation `lease_is_renewed_after_expiry_is_proposed`.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 124
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
    standby_cluster:
      host: elsewhere
      port: 5432
  methods:
  - initdb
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
  look_ms_max: 200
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
  flush_ms_max: 400
  start_ms_max: 400
  copy_ms_max: 1500
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 20744
story:
- at_ms: 10258
  fault:
    sites_change:
      ms: 1816
- at_ms: 12635
  fault:
    power_cut:
      target: leader
      ms: 4633
