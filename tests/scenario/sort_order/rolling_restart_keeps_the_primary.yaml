scenario: >-
  Both replicas sort text differently. A rolling restart does not hand over to either of them.
source: a primary key that missed half of its rows after a switchover
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, seed: 5, nodes: 3, heal_at: 90000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n1}}}
  - {at_ms: 15000, fault: {upgrade_library: {target: n2}}}
  - {at_ms: 20000, fault: {rolling_restart: {}}}
  - {at_ms: 85000, expect: {leader: n0, timeline: 1}}
  - {at_ms: 86000, fault: cancel_rolling_restart}
