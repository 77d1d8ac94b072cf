scenario: >-
  The leader is lost, and the next lease holder fails before it asks PostgreSQL to promote. The
  member that finally leads starts the timeline that was reserved for that holder.
source: every failed promotion used up a timeline ID, and a restore stopped at the gap
cluster:
  seed: 11
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1}
  pre_promote: true
  heal_at: 60000
story:
  - {at_ms: 11900, expect: {leader: some}}
  - {at_ms: 12000, fault: {power_cut: {target: leader, ms: 40000}}}
  - {at_ms: 14500, fault: {fail_operations: {target: n1, count: 2}}}
  - {at_ms: 14500, fault: {fail_operations: {target: n2, count: 2}}}
  - {at_ms: 40000, expect: {leader: another, timeline: 2}}
