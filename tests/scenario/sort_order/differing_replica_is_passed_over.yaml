scenario: >-
  A replica gets a C library with another sort order. Neither a switchover, a scheduled switchover
  that names it nor a failover promotes it.
source: a primary key that missed half of its rows after a switchover
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 5, nodes: 3, heal_at: 60000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {order: {target: n1, failover: false, in_ms: 5000}}}
  - {at_ms: 16000, fault: {upgrade_library: {target: n1}}}
  - {at_ms: 29000, expect: {leader: n0}}
  - {at_ms: 30000, fault: switchover}
  - {at_ms: 39000, expect: {leader: n2, well: true}}
  - {at_ms: 40000, fault: {power_cut: {target: n2, ms: 15000}}}
  - {at_ms: 52000, expect: {leader: n0}}
