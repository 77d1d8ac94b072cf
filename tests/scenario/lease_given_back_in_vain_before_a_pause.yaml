scenario: >-
  A partitioned leader shuts down cleanly, and its lease release is lost. The cluster is paused and
  resumed in the meantime. Leases do not expire during a pause, so the lease is released again.
source: surus sim --seed 9457364 --clustered
cluster:
  seed: 9457364
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
  methods:
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: false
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
  start_ms_max: 400
  copy_ms_max: 500
  stream_ms_max: 40
  write_ms_max: 120
  heal_at: 23642
story:
- at_ms: 11709
  fault:
    isolate:
      target: leader
      ms: 22222
- at_ms: 11801
  fault:
    stop:
      target: leader
      ms: 4799
- at_ms: 12730
  fault:
    pause:
      ms: 632
- at_ms: 60000
  expect:
    leader: some
    well: true
