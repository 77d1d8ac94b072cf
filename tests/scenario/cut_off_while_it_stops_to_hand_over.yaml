scenario: >-
  The leader is partitioned while it shuts down for a switchover, and cannot confirm that any member
  has all WAL. It restarts PostgreSQL after a few seconds.
source: conformance SW-8
# The shutdown starts half a second after the request. A start as a primary is counted as a
# promotion.
cluster: {seed: 2, write_ms_max: 10, config: {ttl: 30, loop_wait: 1, retry_timeout: 1},
  heal_at: 70000}
story:
  - {at_ms: 20000, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 20001, fault: switchover}
  - {at_ms: 20503, fault: {isolate: {target: leader, ms: 13000}}}
  - {at_ms: 55000, expect: {leader: same, timeline: 1, promotions: 2, lost: 0, well: true}}
