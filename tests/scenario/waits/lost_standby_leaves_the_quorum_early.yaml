scenario: >-
  A replica loses power without closing its connections, and the primary follows before that replica's report has expired.
  The replica has left the synchronous set by then, so the other one takes over.
cluster: {seed: 7, nodes: 5, witnesses: 2, silent_power_cuts: true, config: {ttl: 10, synchronous_mode: quorum}, heal_at: 70000}
story:
  - {at_ms: 24000, expect: {leader: n0, well: true}}
  - {at_ms: 25000, fault: {power_cut: {target: n1, ms: 45000}}}
  - {at_ms: 31000, fault: {power_cut: {target: n0, ms: 39000}}}
  - {at_ms: 60000, expect: {leader: n2, lost: 0}}
