scenario: >-
  During a pause, the watchdog does not reset a leader that is partitioned and then suspended.
source: conformance PA-15, WD-12
cluster: {seed: 18, watchdog: true, config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}, heal_at: 140000}
story:
  - {at_ms: 49900, expect: {leader: some, promotions: 1}}
  - {at_ms: 50000, fault: {pause: {ms: 60000}}}
  - {at_ms: 60000, fault: {isolate: {target: leader, ms: 15000}}}
  - {at_ms: 80000, fault: {sleep: {target: leader, ms: 20000}}}
  - {at_ms: 105000, expect: {leader: same, promotions: 1}}
