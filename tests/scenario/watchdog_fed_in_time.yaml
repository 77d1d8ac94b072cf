scenario: >-
  In a steady state, a leader with a watchdog renews its lease in time, and the watchdog never
  resets the host.
source: conformance WD-10
cluster: {seed: 20, watchdog: true, config: {ttl: 10, loop_wait: 1, retry_timeout: 1}, heal_at: 60000}
story:
  - {at_ms: 20000, expect: {leader: some}}
  - {at_ms: 21000, expect: {leader: same}}
  - {at_ms: 22000, expect: {leader: same}}
  - {at_ms: 23000, expect: {leader: same}}
  - {at_ms: 24000, expect: {leader: same}}
  - {at_ms: 25000, expect: {leader: same}}
  - {at_ms: 26000, expect: {leader: same}}
  - {at_ms: 27000, expect: {leader: same}}
  - {at_ms: 28000, expect: {leader: same, promotions: 1}}
