scenario: >-
  Every member drives a pooler. A daemon is killed during a switchover, and the leader loses power
  during a restart. No pooler stays paused, and all point at the leader afterwards.
source: conformance POO-4, POO-5, POO-6
cluster: {seed: 22, poolers: true, config: {ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 70000}
story:
  - {at_ms: 20000, expect: {leader: some, well: true}}
  - {at_ms: 20001, fault: switchover}
  - {at_ms: 20500, fault: {kill_daemon: {target: n2, back_ms: 4000}}}
  - {at_ms: 45000, fault: {restart: {target: leader}}}
  - {at_ms: 45200, fault: {power_cut: {target: leader, ms: 10000}}}
  - {at_ms: 110000, expect: {leader: some, well: true}}
