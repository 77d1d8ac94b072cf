scenario: >-
  In strict mode, no standby receives WAL for a while. Commits wait for a standby, and the leader
  acknowledges none on its own.
source: conformance QC-20
cluster: {seed: 7, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true, synchronous_mode_strict: true}, heal_at: 60000}
story:
  - {at_ms: 20000, expect: {leader: some}}
  - {at_ms: 20001, fault: {stall_streams: {ms: 15000}}}
  - {at_ms: 55000, expect: {lost: 0, well: true}}
