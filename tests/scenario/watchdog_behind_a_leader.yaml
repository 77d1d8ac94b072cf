scenario: >-
  A leader with a watchdog is partitioned and is stopped by its guard. The next leader is suspended,
  and the watchdog resets its host before another member takes over.
source: conformance WD-10
cluster: {seed: 17, watchdog: true, config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}, heal_at: 140000}
story:
  - {at_ms: 50000, fault: {isolate: {target: leader, ms: 8000}}}
  - {at_ms: 99990, expect: {leader: some}}
  - {at_ms: 100000, fault: {sleep: {target: leader, ms: 30000}}}
  - {at_ms: 129000, expect: {leader: another}}
