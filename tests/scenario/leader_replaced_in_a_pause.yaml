scenario: >-
  The leader fails during a pause. The operator promotes a standby manually, declares the leader
  down, and makes the promoted server the leader. That server becomes the leader without a restart,
  and the old leader follows it after the pause.
source: conformance PA-40
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 20000}}}
  - {at_ms: 20000, fault: {power_cut: {target: n2, ms: 12000}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 24900, expect: {leader: none}}
  - {at_ms: 25000, fault: {replace_leader: {target: n0}}}
  - {at_ms: 31500, expect: {leader: n0}}
  - {at_ms: 75000, expect: {leader: n0, well: true}}
