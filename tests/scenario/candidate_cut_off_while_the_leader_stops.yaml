scenario: >-
  The switchover candidate is partitioned while the leader shuts down, and does not receive the
  remaining WAL. After a few seconds, another member or the old leader becomes the leader.
source: conformance SW-4, SW-8
# The shutdown starts about one second after the request.
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 60000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 18900, fault: {isolate: {target: n0, ms: 9000}}}
  - {at_ms: 34000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 35200, fault: {isolate: {target: n0, ms: 9000}}}
  - {at_ms: 80000, expect: {leader: some, well: true}}
