scenario: A replica that prepares its restart is promoted without delay.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  adopts: running
  config: {synchronous_mode: false, ttl: 5, loop_wait: 1, retry_timeout: 1}
long_steps:
  - at_ms: 20000
    step: checkpoint
    ms: 45000
    during: {after_ms: 2000, fault: {power_cut: {target: n0, ms: 60000}}}
story:
  - {at_ms: 1, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {restart: {target: n1}}}
  - {at_ms: 75000, expect: {leader: n1}}
