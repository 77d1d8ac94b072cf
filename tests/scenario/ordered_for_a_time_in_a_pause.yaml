scenario: >-
  A scheduled switchover falls due during a pause. The request is dropped, and the leader is
  unchanged during and after the pause.
source: conformance SD-4
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 70000}
story:
  - {at_ms: 20000, expect: {leader: some, well: true}}
  - {at_ms: 20001, fault: {order: {target: n1, failover: false, in_ms: 10000}}}
  - {at_ms: 22000, fault: {pause: {ms: 20000}}}
  - {at_ms: 40000, expect: {leader: same, well: true}}
  - {at_ms: 60000, expect: {leader: same, promotions: 1, well: true}}
