scenario: >-
  A ttl of 5 s is too short for a watchdog. A leader that is partitioned for 2 s remains the leader.
source: conformance WD-1, WD-10
cluster: {seed: 21, watchdog: true, config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}, heal_at: 60000}
story:
  - {at_ms: 20000, expect: {leader: some, promotions: 1}}
  - {at_ms: 20001, fault: {isolate: {target: leader, ms: 2000}}}
  - {at_ms: 22050, expect: {leader: same}}
  - {at_ms: 22500, expect: {leader: same, promotions: 1}}
