scenario: >-
  A switchover is scheduled, the replicas fall behind, and the leader fails before the scheduled
  time.
source: >-
  conformance HA-2, SD-6; found by the simulator (clustered, seed 241) as soon as it generated
  scheduled switchovers
cluster:
  seed: 241
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960}
  start_ms_max: 3000
  copy_ms_max: 4000
  heal_at: 23438
story:
  - {at_ms: 12596, fault: {order: {target: n1, failover: false, in_ms: 600000}}}
  - {at_ms: 16785, fault: {stall_streams: {ms: 3891}}}
  - {at_ms: 18086, fault: {power_cut: {target: leader, ms: 9000}}}
  - {at_ms: 22500, expect: {leader: none}}
