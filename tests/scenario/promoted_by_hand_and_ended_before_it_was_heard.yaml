scenario: >-
  During a pause without a leader, an operator promotes a standby manually. That server loses power
  before any member learns of its timeline, and becomes a standby again after the pause. The leader
  elected at that moment starts a different timeline, so that the two can be distinguished.
source: surus sim --seed 216 --nodes 3; conformance PA-54
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 15900, expect: {leader: n2, well: true}}
  # Both standbys receive all of n2's WAL, so they are promoted at the same LSN.
  - {at_ms: 16000, fault: {stop: {target: n2, ms: 30000}}}
  - {at_ms: 20000, fault: {pause: {ms: 12000}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 22900, fault: {power_cut: {target: n0, ms: 300}}}
  - {at_ms: 26000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 31500, expect: {leader: none}}
  - {at_ms: 53000, expect: {leader: n1, timeline: 3, well: true}}
