scenario: A switchover without a named candidate waits for the successor that it has chosen.
source: promise P10
cluster:
  seed: 10000107822
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: quorum
    member_slots_ttl: 20
    slots:
      archive: {type: physical}
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods: [initdb]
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
  adopts: running_with_standby
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm: [0, 0, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 120
  heal_at: 13815
story:
- {at_ms: 12815, fault: switchover}
environment:
  wal_volume_bytes: null
  checkpoint_ms: 0
  archiver_fails_ms: null
  rewind_fails_ms: 0
  restore_free_bytes: null
  tcp_backoff: false
  slow_receiver: {node: 1, at_ms: 8091, ms: 22207}
