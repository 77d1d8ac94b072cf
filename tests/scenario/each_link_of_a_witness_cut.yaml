scenario: >-
  The links between the witness and each of two servers fail in turn. The primary keeps its lease.
source: a link failure on real hosts
cluster: {seed: 3, nodes: 3, witnesses: 1, heal_at: 92000, config: {ttl: 5, loop_wait: 1, synchronous_mode: true, synchronous_mode_strict: true}}
story:
  - {at_ms: 14000, expect: {leader: some, promotions: 1}}
  - {at_ms: 15000, fault: {cut_one_way: {from: 0, to: 2, ms: 12000}}}
  - {at_ms: 15000, fault: {cut_one_way: {from: 2, to: 0, ms: 12000}}}
  - {at_ms: 26000, expect: {leader: same, promotions: 1}}
  - {at_ms: 33000, fault: {cut_one_way: {from: 1, to: 2, ms: 12000}}}
  - {at_ms: 33000, fault: {cut_one_way: {from: 2, to: 1, ms: 12000}}}
  - {at_ms: 44000, expect: {leader: same, promotions: 1}}
  - {at_ms: 51000, fault: {cut_one_way: {from: 0, to: 2, ms: 12000}}}
  - {at_ms: 51000, fault: {cut_one_way: {from: 2, to: 0, ms: 12000}}}
  - {at_ms: 62000, expect: {leader: same, promotions: 1}}
  - {at_ms: 69000, fault: {cut_one_way: {from: 1, to: 2, ms: 12000}}}
  - {at_ms: 69000, fault: {cut_one_way: {from: 2, to: 1, ms: 12000}}}
  - {at_ms: 80000, expect: {leader: same, promotions: 1}}
  - {at_ms: 91000, expect: {leader: same, promotions: 1, lost: 0, well: true}}
