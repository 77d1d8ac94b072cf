scenario: >-
  The leader and one standby cannot reach each other, and a third node can reach both. Exactly one
  node accepts writes.
source: incident 27
cluster: {seed: 27, heal_at: 50000}
story:
  - {at_ms: 14000, expect: {leader: some}}
  - {at_ms: 14001, fault: {cut_one_way: {from: 0, to: 1, ms: 20000}}}
  - {at_ms: 14001, fault: {cut_one_way: {from: 1, to: 0, ms: 20000}}}
  - {at_ms: 30000, expect: {leader: some}}
