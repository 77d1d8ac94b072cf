scenario: >-
  A reverted witness has lost Raft log entries. The primary continues, and the member votes again.
cluster:
  witnesses: 1
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: n2, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 22000, fault: {pause: {ms: 2000}}}
  - {at_ms: 59000, expect: {leader: same, lost: 0, well: true, voters: 3}}
