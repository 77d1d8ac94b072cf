scenario: >-
  An elected standby loses power and still has the lease afterwards. Its promotion begins during
  a recovery that exceeds primary_start_timeout, so it gives way to another member.
source: surus sim --seed 29 --faults long_step
cluster:
  seed: 29
  nodes: 5
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
    member_slots_ttl: 20
    slots:
      archive: {type: physical}
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods: [pitr]
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
  witnesses: 0
  voters_max: 3
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 5
  ppm: [4900, -2685, 4900, -4900, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 57
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 40
  write_ms_max: 400
  heal_at: 27404
story:
- at_ms: 6825
  fault:
    order: {target: n2, failover: false, in_ms: 0}
- at_ms: 8137
  fault:
    freeze: {target: leader, ms: 58}
- at_ms: 11881
  fault:
    kill_daemon: {target: leader, back_ms: 2184}
- at_ms: 13094
  fault:
    reinitialize: {target: n4}
- at_ms: 13886
  fault:
    patch: {ttl: 2}
- at_ms: 14580
  fault:
    stick_disk: {target: arbiter, ms: 2904}
- at_ms: 14892
  fault:
    patch: {retry_timeout: 3}
- at_ms: 16634
  fault:
    kill_daemon: {target: leader, back_ms: 1346}
- at_ms: 18997
  fault:
    power_cut: {target: leader, ms: 8000}
long_steps:
- at_ms: 14892
  step: recovery
  ms: 590620
  during:
    after_ms: 4291
    fault:
      kill_postgres: {target: n2}
- at_ms: 8137
  step: rewind
  ms: 35220
  during:
    after_ms: 853
    fault:
      stop: {target: leader, ms: 9322}
