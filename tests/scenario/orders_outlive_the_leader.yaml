scenario: >-
  The leader's host fails while reinitialization requests for the replicas are pending.
source: found by the simulator
# There is no leader to copy from, and the replicas hold the only remaining data, so their data is
# kept.
cluster: {seed: 49296, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, flush_ms_max: 200, heal_at: 16360}
story:
  - {at_ms: 11936, fault: {isolate: {target: leader, ms: 17929}}}
  - {at_ms: 12000, fault: {reinitialize: {target: n1}}}
  - {at_ms: 12186, fault: {reinitialize: {target: n0}}}
  - {at_ms: 12203, fault: {replace: {target: leader, ms: 1151}}}
  - {at_ms: 12360, fault: {reinitialize: {target: n2}}}
