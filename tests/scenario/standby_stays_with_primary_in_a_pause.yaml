scenario: >-
  The leader fails during a pause, and the operator promotes the standby from which another standby
  streams. That standby stays with the new primary although the old leader still holds the lease,
  also after its daemon and its server are restarted.
source: conformance PA-46
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 65000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: replicatefrom}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, upstreams: {n0: n1}}}
  - {at_ms: 18000, fault: {pause: {ms: 32000}}}
  - {at_ms: 20000, fault: {power_cut: {target: n2, ms: 26000}}}
  - {at_ms: 25000, fault: {promote_by_hand: {target: n1}}}
  - {at_ms: 28000, expect: {upstreams: {n0: n1}}}
  - {at_ms: 28500, fault: {kill_daemon: {target: n0, back_ms: 500}}}
  - {at_ms: 34000, expect: {upstreams: {n0: n1}}}
  - {at_ms: 34500, fault: {restart: {target: n0}}}
  - {at_ms: 38500, expect: {upstreams: {n0: n1}}}
  - {at_ms: 39000, fault: {replace_leader: {target: n1}}}
  - {at_ms: 45500, expect: {leader: n1}}
  - {at_ms: 85000, expect: {leader: n1, well: true}}
