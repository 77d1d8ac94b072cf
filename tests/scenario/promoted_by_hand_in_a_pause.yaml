scenario: >-
  During a pause, an operator promotes a standby manually, and its daemon is restarted. The server
  is left unchanged until the pause ends, and then follows the leader.
source: conformance PA-46, PA-54
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 55000}
story:
  - {at_ms: 1, fault: {tag: {target: n0, tag: nofailover}}}
  - {at_ms: 1, fault: {tag: {target: n1, tag: nofailover}}}
  - {at_ms: 14000, fault: {tag: {target: n0, tag: nothing}}}
  - {at_ms: 14000, fault: {tag: {target: n1, tag: nothing}}}
  - {at_ms: 17500, expect: {leader: n2, well: true}}
  - {at_ms: 18000, fault: {pause: {ms: 15500}}}
  - {at_ms: 19500, fault: {promote_by_hand: {target: n0}}}
  - {at_ms: 23500, fault: {kill_daemon: {target: n0, back_ms: 500}}}
  - {at_ms: 32500, expect: {leader: n2, well: false}}
  - {at_ms: 53000, expect: {leader: n2, lost: 0, well: true}}
