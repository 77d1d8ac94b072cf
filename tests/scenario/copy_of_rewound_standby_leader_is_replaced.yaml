scenario: A new replica was copied from a standby leader that is then rewound, so it is copied again.
source: seed 7271000062 of a corpus run
cluster:
  seed: 7271000062
  nodes: 5
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive: {type: physical}
    synchronous_mode_strict: false
    synchronous_node_count: 2
    standby_cluster: {host: elsewhere, port: 5432}
  methods: [pitr]
  has_script: true
  use_pg_rewind: true
  pre_promote: true
  has_tool: true
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: true
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 300
  reload_ms_max: 3000
  operation_ms_max: 300
  wal_flush_ms_max: 0
  ppm: [0, 4543, 0, -4900, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 0
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 15
  write_ms_max: 400
  heal_at: 63590
story:
- at_ms: 4867
  fault:
    isolate: {target: leader, ms: 3867}
- at_ms: 8586
  fault:
    remote_down: {ms: 2378}
