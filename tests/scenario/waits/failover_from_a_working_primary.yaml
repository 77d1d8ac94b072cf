scenario: A failover from a primary that accepts writes waits for its clean shutdown.
source: promise P10
cluster: {seed: 7, heal_at: 30000, adopts: running}
long_steps:
  - {at_ms: 20000, step: shutdown, ms: 30000}
story:
  - {at_ms: 20000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
  - {at_ms: 45000, expect: {leader: none}}
  - {at_ms: 55000, expect: {leader: n1, lost: 0}}
