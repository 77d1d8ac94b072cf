scenario: >-
  The source of a base backup fails during the backup.
source: incident 22
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: false}, seed: 22, copy_ms_max: 6000, heal_at: 60000}
story:
  - {at_ms: 14000, fault: {reinitialize: {target: n2}}}
  - {at_ms: 15500, fault: {power_cut: {target: leader, ms: 9000}}}
  - {at_ms: 59000, expect: {leader: some, well: true}}
