scenario: >-
  All witnesses are down for a while. With failsafe_mode, the leader keeps accepting writes because
  the other server promises not to take the lease.
source: conformance FS-2, FS-22
cluster: {seed: 5, nodes: 5, witnesses: 3, heal_at: 60000, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1, failsafe_mode: true}}
story:
  - {at_ms: 20000, expect: {leader: some, promotions: 1}}
  - {at_ms: 20001, fault: {power_cut: {target: n2, ms: 20000}}}
  - {at_ms: 20001, fault: {power_cut: {target: n3, ms: 20000}}}
  - {at_ms: 20001, fault: {power_cut: {target: n4, ms: 20000}}}
  - {at_ms: 25000, expect: {leader: same}}
  - {at_ms: 39000, expect: {leader: same, promotions: 1}}
