scenario: >-
  Every disk takes up to 0.8 s per write. There are no repeated elections, and the leader does not
  change.
source: incident 7
cluster: {seed: 15, config: {ttl: 5, loop_wait: 1, retry_timeout: 1}, flush_ms_max: 800, heal_at: 90000}
story:
  - {at_ms: 40000, expect: {leader: some}}
  - {at_ms: 60000, expect: {leader: same}}
  - {at_ms: 89000, expect: {leader: same, well: true, lost: 0}}
