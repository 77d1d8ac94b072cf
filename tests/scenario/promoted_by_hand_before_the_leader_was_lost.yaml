scenario: >-
  A standby that was promoted manually during a pause has written more WAL than the leader, on its
  own timeline. The leader fails soon after the pause, and the other standby lags. There is no
  leader until the old leader returns.
source: found by analyzing what a second primary can do after a pause
cluster: {seed: 22, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 960}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  # n0 is no longer the arbiter after this.
  - {at_ms: 12000, fault: {isolate: {target: n0, ms: 3500}}}
  - {at_ms: 16000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 16000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17900, expect: {leader: n2}}
  - {at_ms: 18000, fault: {pause: {ms: 8000}}}
  - {at_ms: 19500, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 24000, fault: {stall_streams: {ms: 14000}}}
  - {at_ms: 25500, fault: {freeze: {target: n0, ms: 3500}}}
  - {at_ms: 27500, fault: {power_cut: {target: n2, ms: 20000}}}
  - {at_ms: 45000, expect: {leader: none}}
  - {at_ms: 75000, expect: {leader: some}}
