scenario: >-
  All hosts lose power, and the primary returns with older disks.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 30000, fault: {power_cut: {target: n1, ms: 300}}}
  - {at_ms: 30000, fault: {power_cut: {target: n2, ms: 300}}}
  - {at_ms: 59000, expect: {leader: another, lost: 0, well: true}}
