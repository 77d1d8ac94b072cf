scenario: >-
  Each link between three servers fails in one direction, in turn, with the shortest ttl. The primary keeps its lease.
source: a link failure on real hosts
cluster: {seed: 4, nodes: 3, heal_at: 128000, config: {ttl: 2, loop_wait: 1, retry_timeout: 1}}
story:
  - {at_ms: 14000, expect: {leader: some, promotions: 1}}
  - {at_ms: 15000, fault: {cut_one_way: {from: 0, to: 1, ms: 12000}}}
  - {at_ms: 26000, expect: {leader: same, promotions: 1}}
  - {at_ms: 33000, fault: {cut_one_way: {from: 0, to: 2, ms: 12000}}}
  - {at_ms: 44000, expect: {leader: same, promotions: 1}}
  - {at_ms: 51000, fault: {cut_one_way: {from: 1, to: 2, ms: 12000}}}
  - {at_ms: 62000, expect: {leader: same, promotions: 1}}
  - {at_ms: 69000, fault: {cut_one_way: {from: 1, to: 0, ms: 12000}}}
  - {at_ms: 80000, expect: {leader: same, promotions: 1}}
  - {at_ms: 87000, fault: {cut_one_way: {from: 2, to: 0, ms: 12000}}}
  - {at_ms: 98000, expect: {leader: same, promotions: 1}}
  - {at_ms: 105000, fault: {cut_one_way: {from: 2, to: 1, ms: 12000}}}
  - {at_ms: 116000, expect: {leader: same, promotions: 1}}
  - {at_ms: 127000, expect: {leader: same, promotions: 1, lost: 0, well: true}}
