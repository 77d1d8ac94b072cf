scenario: >-
  All hosts lose power while the only replica lags, and the primary returns after
  primary_start_timeout. The saved position keeps the replica from being promoted.
source: promise P2
cluster:
  witnesses: 1
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {stall_streams: {ms: 16000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 40000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 69000, expect: {leader: none}}
  - {at_ms: 89000, expect: {leader: n0, lost: 0}}
