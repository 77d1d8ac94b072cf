scenario: >-
  A restarted leader starts PostgreSQL as a standby under its old guard, which suspends that server
  when the daemon dies again. Disarming the guard must not leave the server suspended.
source: >-
  surus sim --seed 107 --faults
  stop,power_cut,kill_daemon,stall_streams,patch,kill_postgres,switchover --clustered
cluster:
  seed: 107
  nodes: 3
  config:
    ttl: 5
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    member_slots_ttl: 20
    slots:
      archive:
        type: physical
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
  look_ms_max: 1500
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
  start_ms_max: 3000
  copy_ms_max: 4000
  stream_ms_max: 400
  write_ms_max: 120
  heal_at: 20572
story:
- at_ms: 12021
  fault:
    kill_daemon:
      target: leader
      back_ms: 1431
- at_ms: 12314
  fault:
    kill_postgres:
      target: leader
- at_ms: 14307
  fault:
    kill_daemon:
      target: leader
      back_ms: 7902
