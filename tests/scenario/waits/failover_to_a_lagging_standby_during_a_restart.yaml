scenario: >-
  A requested failover ends the wait for the leader's restart, although the candidate has missed a
  promotion, lags by more than maximum_lag_on_failover and cannot stream.
source: surus sim --seed 10000123839
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960}
long_steps:
  - at_ms: 30000
    step: shutdown
    ms: 45000
    during: {after_ms: 4000, fault: {order: {target: n2, failover: true, in_ms: 0}}}
story:
  - {at_ms: 8000, fault: {isolate: {target: n2, ms: 23000}}}
  - {at_ms: 18000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 29950, expect: {leader: n1}}
  - {at_ms: 30000, fault: {restart: {target: n1}}}
  - {at_ms: 40000, expect: {leader: n2}}
