scenario: >-
  The disk that holds the leader's journal is full. The leader fences itself and another member
  takes over.
source: incident 5
cluster: {seed: 13, heal_at: 40000}
story:
  - {at_ms: 9900, expect: {leader: some}}
  - {at_ms: 10000, fault: {journal: {target: leader, fate: refuses}}}
  - {at_ms: 10001, fault: switchover}
  - {at_ms: 39000, expect: {leader: some, well: true}}
