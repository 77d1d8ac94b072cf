scenario: >-
  The leader's daemon is frozen twice for about the duration of the lease, with the maximum
  permitted clock drift.
source: incident 8
cluster: {seed: 16, ppm: [4900, -4900, -4900], heal_at: 45000}
story:
  - {at_ms: 12000, fault: {freeze: {target: leader, ms: 3010}}}
  - {at_ms: 22000, fault: {freeze: {target: leader, ms: 2990}}}
  - {at_ms: 44000, expect: {leader: some, well: true}}
