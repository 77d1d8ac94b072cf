scenario: >-
  No standby is receiving WAL when a switchover is requested. The switchover is abandoned, and the
  leader is unchanged even after streaming resumes.
source: conformance SW-8
cluster: {seed: 21, config: {synchronous_mode: false, ttl: 3, loop_wait: 1, retry_timeout: 1}, heal_at: 80000}
story:
  - {at_ms: 20000, expect: {leader: some, well: true}}
  - {at_ms: 20001, fault: {stall_streams: {ms: 20000}}}
  - {at_ms: 21000, fault: switchover}
  - {at_ms: 60000, expect: {leader: same, promotions: 1, well: true}}
