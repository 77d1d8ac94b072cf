scenario: >-
  The ttl is raised from 2 to 30 seconds and lowered again, without any disruption.
source: raising the ttl must not interrupt the leader
cluster: {seed: 5, config: {ttl: 2, loop_wait: 1, retry_timeout: 1}, heal_at: 60000}
story:
  - {at_ms: 19990, expect: {leader: some, well: true, promotions: 1}}
  - {at_ms: 20000, fault: {patch: {ttl: 30}}}
  - {at_ms: 30000, expect: {leader: same, promotions: 1}}
  - {at_ms: 35000, fault: {patch: {ttl: 2}}}
  - {at_ms: 50000, expect: {leader: same, promotions: 1}}
