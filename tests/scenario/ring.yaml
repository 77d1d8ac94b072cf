scenario: >-
  Each of three nodes receives messages from only one neighbor, in a ring.
source: incident 28
cluster: {seed: 30, heal_at: 50000}
story:
  - {at_ms: 12001, fault: {cut_one_way: {from: 0, to: 1, ms: 15000}}}
  - {at_ms: 12001, fault: {cut_one_way: {from: 1, to: 2, ms: 15000}}}
  - {at_ms: 12001, fault: {cut_one_way: {from: 2, to: 0, ms: 15000}}}
  - {at_ms: 49000, expect: {leader: some, well: true}}
