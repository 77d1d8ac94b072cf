scenario: >-
  Breaks P1 under the mutation `deadline_counts_from_acknowledgment`. The leader's daemon is frozen
  while a renewal is in transit, and reads the acknowledgment ten seconds later.
source: scripts/mutations and tests/faults/lease.toml
cluster:
  seed: 1
  config: {synchronous_mode: false, ttl: 30, loop_wait: 1, retry_timeout: 1}
  link_profile: {delay_min: 60, delay_max: 80, lost: 0, doubled: 0, late: 0}
  heal_at: 65000
story:
  - {at_ms: 20000, fault: {freeze: {target: leader, ms: 10000}}}
  - {at_ms: 24000, fault: {isolate: {target: leader, ms: 40000}}}
