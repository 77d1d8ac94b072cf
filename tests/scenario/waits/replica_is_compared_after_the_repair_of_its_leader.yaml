scenario: >-
  A replica's comparisons have failed for a minute when its standby leader is repaired. The replica
  is compared again as soon as that leader is on the new timeline.
source: surus sim --seed 10000119107
cluster:
  seed: 10000119107
  nodes: 3
  config:
    ttl: 30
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
    standby_cluster:
      host: far1,far2,far3
      primary_slot_name: site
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
  silent_power_cuts: true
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
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 109641
story:
- at_ms: 6625
  fault:
    isolate:
      target: arbiter
      ms: 109644
- at_ms: 15913
  fault:
    stop:
      target: n0
      ms: 863
- at_ms: 17748
  fault:
    reinitialize:
      target: arbiter
- at_ms: 31506
  fault:
    remote_down:
      ms: 1726
environment:
  wal_volume_bytes: 58989
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 44897
  restore_free_bytes: null
  tcp_backoff: true
  archive:
    lag_ms: 1000
    hangs_ms:
    - 51207
    - 74801
  other_site:
    is_standby_cluster: false
    leader_down_ms:
    - 78877
    - 98736
    slot_taken_ms:
    - 0
    - 26385
