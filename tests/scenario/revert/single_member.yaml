scenario: >-
  A single member starts with the data of its snapshot.
cluster:
  nodes: 1
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 36000, expect: {leader: same}}
