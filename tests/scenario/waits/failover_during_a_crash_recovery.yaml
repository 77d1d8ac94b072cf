scenario: A requested failover ends the wait for the leader's crash recovery.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}
long_steps:
  - at_ms: 20000
    step: recovery
    ms: 45000
    during: {after_ms: 2000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
story:
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {kill_postgres: {target: n0}}}
  - {at_ms: 80000, expect: {leader: n1}}
