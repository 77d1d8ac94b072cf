scenario: >-
  The operator upgrades both replicas, promotes one of them, rebuilds the indexes and records the
  new order. The next failover then passes over the former primary.
source: docs/common-tasks.md
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, seed: 5, nodes: 3, heal_at: 60000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n1}}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n2}}}
  - {at_ms: 20000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 30000, expect: {leader: n1, well: true}}
  - {at_ms: 31000, fault: reindex}
  - {at_ms: 40000, fault: {power_cut: {target: n1, ms: 15000}}}
  - {at_ms: 52000, expect: {leader: n2, lost: 0}}
