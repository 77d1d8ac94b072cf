scenario: >-
  The leader fails during a pause, and both standbys are promoted manually at the same LSN. The
  operator makes one of them the leader, and it fails soon after the pause. The other standby has
  the same timeline ID but none of the commits that this leader acknowledged.
source: found by searching for other causes of the data loss in seed 1797978735821
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, maximum_lag_on_failover: 5000}, heal_at: 75000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 20000}}}
  - {at_ms: 20000, fault: {power_cut: {target: n2, ms: 12000}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 22000, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 25000, fault: {replace_leader: {target: n0}}}
  - {at_ms: 31500, expect: {leader: n0}}
  - {at_ms: 36000, fault: {tag: {target: n2, tag: nofailover}}}
  # n1 does not follow the leader before the leader fails.
  - {at_ms: 38100, fault: {freeze: {target: n1, ms: 3000}}}
  - {at_ms: 39500, fault: {power_cut: {target: n0, ms: 20000}}}
  - {at_ms: 58000, expect: {leader: none}}
  - {at_ms: 74000, expect: {leader: n0, lost: 0}}
