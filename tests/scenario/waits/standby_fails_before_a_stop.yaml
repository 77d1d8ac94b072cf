scenario: A synchronous standby is replaced during the checkpoint before a stop.
source: promise P10
cluster:
  seed: 7
  heal_at: 70000
  silent_power_cuts: true
  adopts: running
  config: {ttl: 5, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
long_steps:
  - at_ms: 20000
    step: checkpoint
    ms: 45000
    during: {after_ms: 2000, fault: {power_cut: {target: n1, ms: 60000}}}
story:
  - {at_ms: 1, fault: {tag: {target: n2, tag: nosync}}}
  - {at_ms: 19000, fault: {tag: {target: n2, tag: nothing}}}
  - {at_ms: 19950, expect: {leader: n0}}
  - {at_ms: 20000, fault: {stop: {target: n0, ms: 45000}}}
  - {at_ms: 60000, expect: {leader: n0, lost: 0}}
  - {at_ms: 80000, expect: {leader: some, lost: 0}}
