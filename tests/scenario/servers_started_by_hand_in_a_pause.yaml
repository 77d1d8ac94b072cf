scenario: >-
  During a pause, PostgreSQL exits on the leader and on a standby, and an operator starts both
  manually. The leader keeps its role and performs a requested switchover while the cluster is still
  paused.
source: conformance PA-14, PA-47
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 35000}}}
  - {at_ms: 21000, fault: {kill_postgres: {target: n2}}}
  - {at_ms: 22000, fault: {kill_postgres: {target: n0}}}
  - {at_ms: 25900, expect: {leader: none}}
  - {at_ms: 26000, fault: {start_by_hand: {target: n2}}}
  - {at_ms: 27000, fault: {start_by_hand: {target: n0}}}
  - {at_ms: 33000, expect: {leader: n2, lost: 0, well: true}}
  - {at_ms: 33100, fault: {order: {target: n0, failover: false, in_ms: 0}}}
  - {at_ms: 52000, expect: {leader: n0, lost: 0}}
  - {at_ms: 75000, expect: {leader: n0, lost: 0, well: true}}
