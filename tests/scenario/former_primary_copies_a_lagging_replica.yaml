scenario: >-
  All hosts lose power while the replica lags. The primary returns without its volume and copies
  the replica. That copy does not show how much WAL the volume has.
source: promise P2
cluster:
  witnesses: 1
  config: {ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {stall_streams: {ms: 16000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 2000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n1, ms: 2000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 30001, fault: {lose_data: {target: n0}}}
  - {at_ms: 69000, expect: {leader: none}}
