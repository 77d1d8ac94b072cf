scenario: >-
  The switchover candidate is partitioned while the leader shuts down. Its report does not expire
  before the leader's wait for it does, and another member becomes the leader.
source: conformance SW-4, SW-8
# The shutdown starts about one second after the request.
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 15, loop_wait: 1, retry_timeout: 1}, heal_at: 80000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 24000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 24000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 27500, expect: {leader: n2, well: true}}
  - {at_ms: 28000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 29236, fault: {isolate: {target: n0, ms: 12000}}}
  - {at_ms: 60000, expect: {leader: n1}}
