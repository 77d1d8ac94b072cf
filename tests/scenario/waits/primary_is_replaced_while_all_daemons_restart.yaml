scenario: The wait for a primary ends when its replacement has copied a lagging replica.
source: promise P2
cluster:
  seed: 10000103905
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
  methods: [pitr, initdb]
  has_script: true
  use_pg_rewind: true
  pre_promote: true
  has_tool: false
  watchdog: false
  poolers: false
  has_consumer: false
  one_disk: false
  silent_power_cuts: true
  witnesses: 0
  voters_max: 5
  adopts: nothing
  look_ms_max: 20
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 60
  ppm: [-4900, 0, 0]
  link_profile: {delay_min: 1, delay_max: 4, lost: 0, doubled: 0, late: 0}
  operations_fail: 51
  flush_ms_max: 170
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 242015
story:
- at_ms: 14354
  fault:
    cut_one_way: {from: 1, to: 2, ms: 8073}
- at_ms: 70286
  fault:
    patch: {maximum_lag_on_syncnode: 960}
- at_ms: 70876
  fault:
    patch: {dead_voter_timeout: 2}
- at_ms: 70939
  fault:
    isolate: {target: leader, ms: 26140}
- at_ms: 71364
  fault:
    kill_daemon: {target: arbiter, back_ms: 2265}
- at_ms: 106065
  fault:
    stop: {target: n2, ms: 57241}
- at_ms: 107023
  fault:
    reinitialize: {target: n0}
- at_ms: 107881
  fault:
    kill_postgres: {target: leader}
- at_ms: 143234
  fault:
    patch: {member_slots_ttl: 60}
- at_ms: 143688
  fault:
    kill_daemon: {target: leader, back_ms: 2847}
- at_ms: 144251
  fault:
    kill_daemon: {target: arbiter, back_ms: 1992}
- at_ms: 169315
  fault:
    power_cut: {target: n0, ms: 7950}
- at_ms: 197113
  fault:
    replace: {target: leader, ms: 38310}
- at_ms: 200062
  fault:
    patch: {maximum_lag_on_failover: 960, primary_start_timeout: 300}
- at_ms: 203380
  fault:
    kill_daemon: {target: leader, back_ms: 4829}
- at_ms: 203875
  fault:
    kill_daemon: {target: arbiter, back_ms: 1135}
environment:
  wal_volume_bytes: 23391
  checkpoint_ms: 18087
  archiver_fails_ms: null
  rewind_fails_ms: 31304
  restore_free_bytes: null
  tcp_backoff: false
  slow_receiver: {node: 2, at_ms: 68934, ms: 173081}
