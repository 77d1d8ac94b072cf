scenario: A switchover does not wait for a replica that is catching up.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}
environment:
  slow_receiver: {node: 2, at_ms: 12000, ms: 55000}
story:
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {order: {target: n1, failover: false, in_ms: 0}}}
  - {at_ms: 75000, expect: {leader: n1, lost: 0, copies: 2}}
