scenario: >-
  A suspended leader resumes after another leader was elected. With quorum commit, it could
  acknowledge commits that have reached only a standby that still streams from it.
source: surus sim --seed 5000178
# The operation that hangs on n2 is detaching from the lost leader, which must finish before n2's
# report is counted. Previously, the report was used for the election first, and n2 was to follow
# the new leader afterward.
cluster:
  seed: 3
  config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: quorum}
  write_ms_max: 20
  heal_at: 60000
story:
  - {at_ms: 14900, expect: {leader: n0}}
  - {at_ms: 15000, fault: {sleep: {target: n0, ms: 6000}}}
  - {at_ms: 15001, fault: {hang_operations: {target: n2, count: 1}}}
  - {at_ms: 59000, expect: {leader: some, lost: 0}}
