scenario: >-
  Two sites swap roles twice within seconds. A member received WAL from the remote site's new
  timeline, which the next local leader never saw. That leader's timeline gets a different ID.
source: surus sim --seed 3122995 --clustered
cluster:
  seed: 3122995
  nodes: 3
  config:
    ttl: 2
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    standby_cluster:
      host: elsewhere
      port: 5432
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
  wal_flush_ms_max: 200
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
  copy_ms_max: 500
  stream_ms_max: 1500
  write_ms_max: 120
  heal_at: 27440
story:
- at_ms: 10325
  fault:
    sites_change:
      ms: 4811
- at_ms: 13039
  fault:
    section_slips:
      ms: 4603
- at_ms: 17648
  fault:
    sites_change:
      ms: 7383
- at_ms: 18440
  fault:
    isolate:
      target: leader
      ms: 3617
