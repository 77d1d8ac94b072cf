scenario: >-
  A standby was promoted manually during a pause. The leader fails soon after the pause, and no
  other member is eligible. The server, now a standby again, is elected because it had replicated
  enough WAL.
source: found by analyzing which members remain when a failure follows a pause
cluster: {seed: 22, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  # n0 is no longer the arbiter after this.
  - {at_ms: 12000, fault: {isolate: {target: n0, ms: 3500}}}
  - {at_ms: 16000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 17900, expect: {leader: n2}}
  - {at_ms: 18000, fault: {pause: {ms: 8000}}}
  - {at_ms: 19500, fault: {promote_by_hand: {target: n0}}}
  # n0 does not follow the leader before the leader fails.
  - {at_ms: 25500, fault: {freeze: {target: n0, ms: 4500}}}
  - {at_ms: 28500, fault: {power_cut: {target: n2, ms: 30000}}}
  - {at_ms: 50000, expect: {leader: n0}}
