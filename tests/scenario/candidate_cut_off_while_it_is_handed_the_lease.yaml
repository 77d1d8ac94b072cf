scenario: >-
  A switchover is requested, and the candidate is partitioned from the leader immediately afterward.
  The lease is handed over only to a member that has all WAL.
source: conformance SW-8
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 18060, fault: {cut_one_way: {from: 2, to: 0, ms: 4000}}}
  - {at_ms: 53000, expect: {leader: some, well: true}}
