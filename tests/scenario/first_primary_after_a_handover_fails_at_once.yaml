scenario: The first primary after a handover has every commit, and fails before the operator sees it. No member that lacks the position of the token succeeds it.
source: promise P11
cluster:
  seed: 10000196756
  nodes: 3
  config:
    synchronous_mode: false
    check_timeline: false
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    standby_cluster:
      host: elsewhere
      port: 5432
    peer_cluster:
      host: elsewhere
      port: 5432
    slots:
      other_site:
        type: physical
        cluster_type: primary
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  watchdog: false
  poolers: false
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
  heal_at: 60000
story:
- at_ms: 15031
  fault:
    delay_replay:
      target: n1
      ms: 12000
- at_ms: 15082
  fault:
    kill_postgres:
      target: n1
- at_ms: 15185
  fault:
    delay_replay:
      target: n2
      ms: 12000
- at_ms: 15190
  fault:
    kill_postgres:
      target: n2
- at_ms: 19815
  fault:
    sites_change:
      ms: 30000
- at_ms: 21834
  fault:
    power_cut:
      target: leader
      ms: 20000
