scenario: The lease of a lost leader keeps its ttl when the setting is lowered.
source: promises P1 and P10
cluster:
  seed: 10000110128
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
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
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm: [0, 0, 0]
  link_profile: {delay_min: 1, delay_max: 43, lost: 16, doubled: 5, late: 39}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 81107
story:
- at_ms: 27501
  fault:
    power_cut: {target: leader, ms: 90000}
- at_ms: 36874
  fault:
    patch: {ttl: 2, member_slots_ttl: 5}
