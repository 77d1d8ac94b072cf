scenario: >-
  The new primary loses power after a switchover, before it has changed the synchronous set as a primary.
  It has named its synchronous standbys before its promotion, so one of them takes over.
cluster: {seed: 7, config: {ttl: 10, synchronous_mode: quorum}, heal_at: 70000}
story:
  - {at_ms: 24000, expect: {leader: n0, well: true}}
  - {at_ms: 25000, fault: {hang_step: {target: any, step: node.adjusting_sync, ms: 15000}}}
  - {at_ms: 25000, fault: switchover}
  - {at_ms: 31000, fault: {power_cut: {target: leader, ms: 39000}}}
  - {at_ms: 60000, expect: {leader: some, lost: 0}}
