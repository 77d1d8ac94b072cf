scenario: >-
  The leader and its synchronous standby fail at the same time. The leader returns first, becomes
  the leader again and waits for no standby, but is partitioned before the Raft log records that.
  The standby lacks the commits acknowledged since, and must not become the leader.
source: found by reading the code in which a former leader becomes the leader again
cluster: {seed: 7, nodes: 5, witnesses: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 60000}
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {isolate: {target: n0, ms: 4000}}}
  - {at_ms: 15000, fault: {power_cut: {target: n1, ms: 10000}}}
  # n0 holds the lease again but is not promoted yet.
  - {at_ms: 20900, fault: {isolate: {target: n0, ms: 20000}}}
  - {at_ms: 22000, expect: {leader: n0, timeline: 2}}
  - {at_ms: 39000, expect: {leader: none}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
