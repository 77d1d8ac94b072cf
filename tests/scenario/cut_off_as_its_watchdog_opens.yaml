scenario: >-
  The new leader is partitioned as soon as its watchdog is armed. Its guard stops PostgreSQL before
  the watchdog resets the host.
source: conformance WD-10
cluster: {seed: 22, watchdog: true, config: {synchronous_mode: false, ttl: 10, loop_wait: 1, retry_timeout: 1}, heal_at: 90000}
story:
  - {at_ms: 20000, expect: {leader: some}}
  - {at_ms: 20001, fault: switchover}
  - {at_ms: 22200, fault: {isolate: {target: n1, ms: 12000}}}
  - {at_ms: 34000, expect: {leader: n2}}
