scenario: >-
  A leader is partitioned and keeps writing. The next lease holder is stopped during its promotion,
  and another member starts a timeline whose ID does not directly follow its parent's. That member
  fails, and the first leader returns with its unreplicated WAL.
source: unreplicated WAL on the parent timeline was counted again
cluster:
  seed: 11
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960}
  write_ms_max: 60
  pre_promote: true
  heal_at: 40000
story:
  - {at_ms: 11900, expect: {leader: some}}
  - {at_ms: 12000, fault: {isolate: {target: leader, ms: 13000}}}
  - {at_ms: 14500, fault: {hang_operations: {target: n2, count: 1}}}
  - {at_ms: 15000, fault: {stop: {target: n2, ms: 100}}}
  - {at_ms: 20000, fault: {stall_streams: {ms: 15000}}}
  - {at_ms: 22900, expect: {leader: another, timeline: 3}}
  - {at_ms: 23000, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 35000, expect: {leader: none}}
