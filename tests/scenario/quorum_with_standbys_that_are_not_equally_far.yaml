scenario: >-
  With quorum commit, the leader fails while one standby lacks the last commits. No standby is
  elected on its own report alone, and the standby that has the commits becomes the leader.
source: conformance QC-50
cluster:
  seed: 7
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}
  stream_ms_max: 400
  write_ms_max: 60
  heal_at: 60000
story:
  - {at_ms: 24900, expect: {leader: some}}
  - {at_ms: 25000, fault: {power_cut: {target: leader, ms: 10000}}}
  - {at_ms: 45000, fault: {power_cut: {target: leader, ms: 10000}}}
  - {at_ms: 90000, expect: {leader: some, well: true}}
