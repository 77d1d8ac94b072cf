scenario: A restart of the primary does not wait for a stalled pg_receivewal.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}
environment:
  slow_receiver: {at_ms: 12000, ms: 55000}
story:
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {restart: {target: n0}}}
  - {at_ms: 75000, expect: {leader: n0, lost: 0}}
