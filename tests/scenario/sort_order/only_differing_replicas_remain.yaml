scenario: >-
  Both replicas sort text differently when the primary fails. The cluster waits for the primary.
source: a primary key that missed half of its rows after a switchover
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, seed: 5, nodes: 3, heal_at: 50000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n1}}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n2}}}
  - {at_ms: 20000, fault: {power_cut: {target: n0, ms: 15000}}}
  - {at_ms: 34000, expect: {leader: none}}
  - {at_ms: 49000, expect: {leader: n0, lost: 0}}
