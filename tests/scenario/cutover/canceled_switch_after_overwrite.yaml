scenario: A switch is canceled after the release of data that has overwritten the replica.
source: tests/faults/cutover.toml
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, nodes: 3, seed: 7, heal_at: 30000}
cutovers:
  - {at_ms: 10000, request: overwrite}
  - {at_ms: 10000, request: cancel_switch}
story:
  - {at_ms: 9950, expect: {leader: some}}
  - {at_ms: 29000, expect: {leader: same, well: true, copies: 3, lost: 0}}
