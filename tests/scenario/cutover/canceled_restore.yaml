scenario: A restore is canceled when it is ready, and the replica returns with its own data.
source: tests/faults/cutover.toml
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 30000, has_tool: true}
cutovers:
  - {at_ms: 10000, request: restore}
  - {at_ms: 20000, request: cancel}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 29000, expect: {leader: same, well: true, copies: 2, lost: 0}}
