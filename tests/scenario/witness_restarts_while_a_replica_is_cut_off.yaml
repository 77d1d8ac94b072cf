scenario: >-
  The replica is cut off, and remembers an old position of the primary. The primary and the
  witness then lose power, so only the witness's file has a later position.
source: promise P2
cluster:
  witnesses: 1
  config: {ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960, primary_start_timeout: 5}
  heal_at: 90000
story:
  - {at_ms: 15000, expect: {leader: n0}}
  - {at_ms: 15001, fault: {isolate: {target: n1, ms: 15500}}}
  - {at_ms: 30000, fault: {power_cut: {target: n0, ms: 40000}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 2000}}}
  - {at_ms: 69000, expect: {leader: none}}
  - {at_ms: 89000, expect: {leader: n0, lost: 0}}
