scenario: >-
  Breaks P1 under the mutation `pause_ends_before_guard_has_deadline`.
source: scripts/mutations and tests/faults/pause.toml
cluster:
  seed: 5
  nodes: 3
  config:
    synchronous_mode: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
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
  heal_at: 26500
story:
- at_ms: 7
  fault:
    tag:
      target: n0
      tag: nofailover
- at_ms: 11989
  fault:
    isolate:
      target: n0
      ms: 3500
- at_ms: 16007
  fault:
    tag:
      target: n0
      tag: nothing
- at_ms: 18017
  fault:
    pause:
      ms: 8000
- at_ms: 19492
  fault:
    promote_by_hand:
      target: n0
- at_ms: 25519
  fault:
    freeze:
      target: n0
      ms: 4500
