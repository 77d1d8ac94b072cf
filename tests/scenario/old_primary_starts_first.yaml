scenario: >-
  The leader's host fails, and then its successor's host fails. The first leader returns with only
  one other member available. In synchronous mode, no acknowledged commit is lost.
source: incident 24
cluster: {seed: 25, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 70000}
story:
  - {at_ms: 14000, expect: {leader: some}}
  - {at_ms: 14001, fault: {power_cut: {target: leader, ms: 12000}}}
  - {at_ms: 22000, expect: {leader: another}}
  - {at_ms: 24000, fault: {power_cut: {target: leader, ms: 30000}}}
  - {at_ms: 69000, expect: {leader: some, lost: 0}}
