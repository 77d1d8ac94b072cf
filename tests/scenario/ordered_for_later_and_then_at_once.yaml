scenario: >-
  A scheduled switchover is followed by an immediate one. In each case, the leader is unchanged
  until the switchover is due, and the requested candidate then takes over.
source: conformance SD-4, SW-1
cluster: {seed: 21, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 80000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  # n0 has the same WAL position as n1, and its name sorts first.
  - {at_ms: 18000, fault: {order: {target: n1, failover: false, in_ms: 15000}}}
  - {at_ms: 32000, expect: {leader: n2, well: true}}
  - {at_ms: 45000, expect: {leader: n1, well: true}}
  - {at_ms: 46000, fault: {order: {target: n2, failover: false, in_ms: 0}}}
  - {at_ms: 60000, expect: {leader: n2, well: true}}
