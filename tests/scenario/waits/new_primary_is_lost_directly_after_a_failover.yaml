scenario: >-
  The new primary loses power after a failover, before it has changed the synchronous set as a primary.
  Its first commits have waited for the last replica, which takes over.
cluster: {seed: 7, nodes: 5, witnesses: 2, config: {ttl: 10, synchronous_mode: quorum}, heal_at: 70000}
story:
  - {at_ms: 24000, expect: {leader: n0, well: true}}
  - {at_ms: 25000, fault: {hang_step: {target: any, step: node.adjusting_sync, ms: 15000}}}
  - {at_ms: 25000, fault: {power_cut: {target: n0, ms: 45000}}}
  - {at_ms: 39000, fault: {power_cut: {target: leader, ms: 31000}}}
  - {at_ms: 60000, expect: {leader: some, lost: 0}}
