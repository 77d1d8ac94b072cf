scenario: >-
  The ttl is lowered from 30 to 2 seconds. The leader's daemon is then frozen and the arbiter is
  restarted.
source: promise P1, with the ttl lowered from 30 to 2
# The new arbiter honors the lease for only two seconds, so the guard must already be using the
# shorter ttl.
cluster: {seed: 3, config: {ttl: 30, loop_wait: 1, retry_timeout: 1}, heal_at: 70000}
story:
  - {at_ms: 20000, expect: {leader: some, well: true}}
  - {at_ms: 20000, fault: {patch: {ttl: 2}}}
  - {at_ms: 22500, fault: {freeze: {target: leader, ms: 40000}}}
  - {at_ms: 22510, fault: {kill_daemon: {target: arbiter, back_ms: 300}}}
  - {at_ms: 33000, expect: {leader: another}}
  - {at_ms: 69000, expect: {leader: same, well: true}}
