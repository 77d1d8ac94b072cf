scenario: An upgrade is canceled while pg_upgrade runs, and the old version starts again.
source: tests/faults/cutover.toml
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 30000}
cutovers:
  - {at_ms: 10000, request: upgrade}
  - {at_ms: 11500, request: cancel}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 29000, expect: {leader: some, well: true, copies: 2, lost: 0}}
