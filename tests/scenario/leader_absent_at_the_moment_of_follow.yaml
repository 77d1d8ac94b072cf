scenario: >-
  The new leader is unreachable at the moment when the other members start to follow it.
source: incident 29
cluster: {seed: 31, heal_at: 50000}
story:
  - {at_ms: 12000, fault: {power_cut: {target: leader, ms: 20000}}}
  - {at_ms: 15600, fault: {isolate: {target: leader, ms: 1500}}}
  - {at_ms: 49000, expect: {leader: some, well: true}}
