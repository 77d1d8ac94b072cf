scenario: >-
  The zone that contains the old leader returns. The new leader keeps its role.
source: incident 37
cluster: {seed: 34, nodes: 5, heal_at: 60000}
story:
  - {at_ms: 14000, expect: {leader: some}}
  - {at_ms: 14001, fault: {power_cut: {target: leader, ms: 15000}}}
  - {at_ms: 24000, expect: {leader: another}}
  - {at_ms: 40000, expect: {leader: same}}
  - {at_ms: 59000, expect: {leader: same, well: true}}
