scenario: The old data stays until an upgrade is finished.
source: tests/faults/cutover.toml
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 30000}
cutovers:
  - {at_ms: 10000, request: upgrade}
  - {at_ms: 25000, request: finish}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 40000, expect: {leader: same, well: true, lost: 0}}
