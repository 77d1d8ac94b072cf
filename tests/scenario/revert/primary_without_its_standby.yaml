scenario: >-
  The witness remembers the position of a reverted primary, so the cluster waits for the synchronous
  standby.
cluster:
  witnesses: 1
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 29990, fault: {power_cut: {target: n1, ms: 18000}}}
  - {at_ms: 47000, expect: {leader: none}}
  - {at_ms: 59000, expect: {leader: another, lost: 0, well: true}}
