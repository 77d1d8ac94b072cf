scenario: >-
  A member was a second primary with the same timeline ID as the leader, which has failed. The
  operator makes that member the leader. When the old leader returns, all commits that it
  acknowledged on that timeline are reported as lost, and its data is not mixed with that of the
  other members.
source: found by searching for other causes of the data loss in seed 1797978735821
# The setup is the same as in second_primary_on_the_leaders_timeline.yaml.
cluster: {adopts: running, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 12000, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 13900, expect: {leader: n0, well: true}}
  - {at_ms: 14000, fault: {power_cut: {target: n0, ms: 200}}}
  - {at_ms: 14500, fault: {pause: {ms: 4000}}}
  - {at_ms: 17800, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 19500, fault: {freeze: {target: n1, ms: 5000}}}
  - {at_ms: 22900, expect: {leader: n0, timeline: 2}}
  - {at_ms: 23000, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 34000, fault: {order: {target: n1, failover: true, in_ms: 0}}}
  - {at_ms: 42000, expect: {leader: n1, timeline: 3}}
  - {at_ms: 64000, expect: {leader: n1, well: true}}
