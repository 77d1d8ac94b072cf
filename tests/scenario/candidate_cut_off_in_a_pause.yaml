scenario: >-
  During a pause, the switchover candidate is partitioned while the leader shuts down. The member
  that has all WAL replaces the candidate and becomes the leader.
source: conformance SW-8, PA-39
# The shutdown starts about one second after the request.
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 80000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 50000}}}
  - {at_ms: 25000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 26190, fault: {isolate: {target: n0, ms: 9000}}}
  - {at_ms: 50000, expect: {leader: n1}}
