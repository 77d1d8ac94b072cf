scenario: >-
  The ttl of a leader with a watchdog is lowered until it is too short for the watchdog, and the
  device is closed. The leader keeps its role, and its guard stops PostgreSQL when it is
  partitioned.
source: conformance WD-1, WD-10
cluster: {seed: 19, watchdog: true, config: {synchronous_mode: false, ttl: 30, loop_wait: 1, retry_timeout: 1}, heal_at: 100000}
story:
  - {at_ms: 20000, expect: {leader: some, promotions: 1}}
  - {at_ms: 30000, fault: {patch: {ttl: 5}}}
  - {at_ms: 49900, expect: {leader: same, promotions: 1}}
  - {at_ms: 50000, fault: {isolate: {target: leader, ms: 12000}}}
  - {at_ms: 61000, expect: {leader: another}}
