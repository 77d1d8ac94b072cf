scenario: >-
  All hosts lose power while the replica lags. The primary returns late, with a snapshot from
  before the saved position. No wait can recover the rest, so a primary is elected.
source: promise P7
cluster:
  witnesses: 1
  config: {synchronous_mode: false, ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {stall_streams: {ms: 16000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 49000, expect: {leader: none}}
  - {at_ms: 75000, expect: {leader: some}}
revert: {target: n0, snapshot_ms: 15100, at_ms: 30000, ms: 20000, data_only: true}
