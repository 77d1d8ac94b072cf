scenario: >-
  A reverted primary boots within its lease, and its synchronous standby takes over.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 59000, expect: {leader: another, lost: 0, well: true}}
