scenario: >-
  A synchronous standby starts to sort text differently, and the other one then falls behind.
  Commits wait for the standby that can be promoted, so the failover needs no operator.
source: a primary key that missed half of its rows after a switchover
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, seed: 5, nodes: 3, heal_at: 45000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n1}}}
  - {at_ms: 22000, fault: {cut_one_way: {from: 0, to: 2, ms: 900}}}
  - {at_ms: 22800, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 35000, expect: {leader: n2, lost: 0}}
