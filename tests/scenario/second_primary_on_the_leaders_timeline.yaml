scenario: >-
  The leader loses power during a pause, and an operator promotes a standby manually. After the
  pause, the leader continues and starts the same timeline at the same LSN. When it fails again, the
  other server is not mistaken for a member that has the leader's commits.
source: surus sim --seed 1797978735821 --nodes 3
# The leader ran on adopted data and has not started the timeline reserved with its lease.
cluster: {adopts: running, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 12000, fault: {tag: {target: n2, tag: nofailover}}}
  - {at_ms: 13900, expect: {leader: n0, well: true}}
  - {at_ms: 14000, fault: {power_cut: {target: n0, ms: 200}}}
  - {at_ms: 14500, fault: {pause: {ms: 4000}}}
  - {at_ms: 17800, fault: {promote_by_hand: {target: n1}}}
  # n1 does not follow the leader before the leader fails.
  - {at_ms: 19500, fault: {freeze: {target: n1, ms: 5000}}}
  - {at_ms: 22900, expect: {leader: n0, timeline: 2}}
  - {at_ms: 23000, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 40000, expect: {leader: none}}
  - {at_ms: 60000, expect: {leader: n0, lost: 0}}
