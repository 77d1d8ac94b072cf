scenario: >-
  A member is promoted at the moment when its suspended host resumes. The commits that its lease
  grant had already given up are not counted as a loss against the next leader.
source: surus sim --seed 2000746
cluster:
  seed: 2000746
  nodes: 3
  config:
    ttl: 3
    loop_wait: 1
    retry_timeout: 1
    maximum_lag_on_failover: 1048576
    synchronous_mode: false
    synchronous_mode_strict: false
    synchronous_node_count: 1
  methods:
  - pitr
  - initdb
  has_script: true
  use_pg_rewind: true
  pre_promote: false
  has_tool: true
  voters_max: 5
  adopts: nothing
  look_ms_max: 0
  reload_ms_max: 0
  operation_ms_max: 25
  wal_flush_ms_max: 0
  ppm:
  - 3664
  - -303
  - 4900
  link_profile:
    delay_min: 1
    delay_max: 36
    lost: 33
    doubled: 0
    late: 14
  operations_fail: 47
  flush_ms_max: 8
  start_ms_max: 800
  copy_ms_max: 1500
  stream_ms_max: 400
  write_ms_max: 30
  heal_at: 92474
story:
- at_ms: 1
  fault:
    cut_one_way:
      from: 2
      to: 0
      ms: 6516
- at_ms: 9934
  fault:
    patch:
      retry_timeout: 1
- at_ms: 10711
  fault:
    patch:
      maximum_lag_on_failover: 960
- at_ms: 10964
  fault:
    freeze:
      target: leader
      ms: 35611
- at_ms: 11795
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 1499
- at_ms: 12857
  fault:
    isolate:
      target: n0
      ms: 55
- at_ms: 15119
  fault:
    isolate:
      target: leader
      ms: 7893
- at_ms: 16299
  fault:
    kill_daemon:
      target: arbiter
      back_ms: 1958
- at_ms: 22994
  fault:
    sleep:
      target: leader
      ms: 8242
