scenario: >-
  Breaks P1 under the mutation `lease_expires_early`. The isolated primary commits until its deadline.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 1
  config: {synchronous_mode: false, ttl: 30, loop_wait: 1, retry_timeout: 1}
  heal_at: 55000
story:
  - {at_ms: 15000, fault: {isolate: {target: leader, ms: 40000}}}
