scenario: >-
  The leader receives messages from all nodes, but no node receives the leader's messages.
source: incident 28
cluster: {seed: 29, heal_at: 50000}
story:
  - {at_ms: 12001, fault: {cut_one_way: {from: 0, to: 1, ms: 15000}}}
  - {at_ms: 12001, fault: {cut_one_way: {from: 0, to: 2, ms: 15000}}}
  - {at_ms: 22000, expect: {leader: some}}
  - {at_ms: 49000, expect: {leader: some, well: true}}
