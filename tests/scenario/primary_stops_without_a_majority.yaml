scenario: >-
  The witness loses power, so the replica keeps its vote when it stops. The primary then stops without
  a majority to record its last position. The others return first, and wait for the primary.
source: promise P2
cluster: {seed: 3, witnesses: 1, config: {ttl: 3, loop_wait: 1, maximum_lag_on_failover: 960}, heal_at: 83000}
story:
  - {at_ms: 12000, expect: {leader: n0}}
  - {at_ms: 12001, fault: {power_cut: {target: n2, ms: 43000}}}
  - {at_ms: 18000, fault: {stop: {target: n1, ms: 36000}}}
  - {at_ms: 29400, fault: {stop: {target: n0, ms: 40000}}}
  - {at_ms: 70000, expect: {leader: none}}
  - {at_ms: 82000, expect: {leader: n0, lost: 0, well: true}}
