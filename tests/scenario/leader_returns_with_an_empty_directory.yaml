scenario: >-
  The leader's host fails and returns without its data. The node is rebuilt as a replica and never
  initializes a second cluster.
source: incident 15
cluster: {seed: 19, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 60000}
story:
  - {at_ms: 14000, expect: {leader: some}}
  - {at_ms: 14001, fault: {power_cut: {target: leader, ms: 10000}}}
  - {at_ms: 14002, fault: {lose_data: {target: leader}}}
  - {at_ms: 22000, expect: {leader: another, lost: 0}}
  - {at_ms: 59000, expect: {leader: same, well: true, lost: 0}}
