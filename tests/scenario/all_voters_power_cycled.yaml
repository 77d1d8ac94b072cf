scenario: >-
  All hosts lose power at the same time. A voter with a shorter Raft log must not win the election.
source: incident 1
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 11, flush_ms_max: 300, heal_at: 45000}
story:
  - {at_ms: 12000, expect: {leader: some}}
  - {at_ms: 12001, fault: {power_cut: {target: n0, ms: 4000}}}
  - {at_ms: 12001, fault: {power_cut: {target: n1, ms: 4000}}}
  - {at_ms: 12001, fault: {power_cut: {target: n2, ms: 4000}}}
  - {at_ms: 14000, expect: {leader: none}}
  - {at_ms: 44000, expect: {leader: some, well: true, initialized: true}}
