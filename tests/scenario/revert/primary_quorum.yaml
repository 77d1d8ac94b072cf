scenario: >-
  A reverted primary does not stand in for the member of the quorum that is down.
cluster:
  config: {ttl: 10, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}
revert: {target: leader, snapshot_ms: 20000, at_ms: 30000, ms: 500}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 28500, fault: {isolate: {target: n1, ms: 1600}}}
  - {at_ms: 29990, fault: {power_cut: {target: n2, ms: 18000}}}
  - {at_ms: 47000, expect: {leader: none}}
  - {at_ms: 59000, expect: {leader: another, lost: 0, well: true}}
