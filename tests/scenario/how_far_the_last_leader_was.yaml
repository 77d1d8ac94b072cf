scenario: >-
  A leader fails permanently, and every member lags too far to replace it. The arbiter that decides
  later joined after the failure and never received the leader's WAL position.
source: surus sim --seed 9005483 --clustered
cluster:
  seed: 9005483
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 960
    synchronous_mode: false
  methods:
  - pitr
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
  voters_max: 5
  adopts: nothing
  look_ms_max: 200
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 20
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
  flush_ms_max: 50
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 20024
story:
- at_ms: 11532
  fault:
    replace:
      target: n0
      ms: 1813
- at_ms: 18326
  fault:
    kill_daemon:
      target: n2
      back_ms: 1158
- at_ms: 19024
  fault:
    kill_daemon:
      target: leader
      back_ms: 764
