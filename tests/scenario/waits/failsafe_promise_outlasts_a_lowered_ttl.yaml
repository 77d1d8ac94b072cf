scenario: A new leader waits for a failsafe promise that it gave with a longer ttl.
source: promises P1 and P10
cluster:
  seed: 10000101555
  nodes: 3
  config:
    ttl: 30
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: quorum
    member_slots_ttl: 20
    slots:
      archive: {type: physical}
    synchronous_mode_strict: true
    synchronous_node_count: 1
    postgresql:
      parameters: {max_connections: 2000}
    failsafe_mode: true
  methods: [initdb]
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: true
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
  ppm: [0, 0, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 80884
story:
- at_ms: 25904
  fault:
    sleep: {target: leader, ms: 12391}
- at_ms: 41845
  fault:
    patch: {ttl: 5, primary_start_timeout: 300}
- at_ms: 46441
  fault:
    sleep: {target: leader, ms: 28200}
