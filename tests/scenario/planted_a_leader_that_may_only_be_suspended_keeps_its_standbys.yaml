scenario: >-
  Breaks P2 under the mutation `suspended_leader_keeps_its_standbys`.
source: scripts/mutations and tests/faults/sync.toml
cluster:
  seed: 16
  nodes: 3
  config:
    primary_suspend_timeout: 0
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    synchronous_mode: quorum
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
  write_ms_max: 20
  heal_at: 60000
story:
- at_ms: 15000
  fault:
    sleep:
      target: n0
      ms: 6000
- at_ms: 15001
  fault:
    hang_operations:
      target: n2
      count: 1
