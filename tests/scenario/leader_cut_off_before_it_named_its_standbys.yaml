scenario: >-
  A new leader acknowledges commits alone, and is cut off before it has named its standbys. When it leads again, in strict mode by now, the leader
  before it lacks them: that one must not stand in when the new leader is lost as well.
source: surus sim --seed 500663
cluster: {seed: 7, nodes: 5, witnesses: 3, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 62000}
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {power_cut: {target: n0, ms: 30000}}}
  # It has the lease, and is not promoted yet.
  - {at_ms: 17800, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 18500, expect: {leader: n1, timeline: 2}}
  - {at_ms: 23000, fault: {patch: {synchronous_mode_strict: true}}}
  - {at_ms: 34000, expect: {leader: n1, timeline: 3}}
  - {at_ms: 35000, fault: {power_cut: {target: n1, ms: 25000}}}
  - {at_ms: 59000, expect: {leader: none}}
  - {at_ms: 75000, expect: {leader: some, lost: 0}}
