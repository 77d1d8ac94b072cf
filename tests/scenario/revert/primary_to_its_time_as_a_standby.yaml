scenario: >-
  The data of a primary is reverted to before its promotion. It does not start the same timeline
  again.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1}
revert: {target: n1, snapshot_ms: 20000, at_ms: 30000, ms: 500, data_only: true}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 21000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 29000, expect: {leader: n1}}
  - {at_ms: 59000, expect: {leader: another, timeline: 3, well: true}}
