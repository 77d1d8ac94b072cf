scenario: >-
  The synchronous standby is partitioned, and the leader fails while the synchronous set is being
  changed.
source: incidents 25 and 26
cluster: {seed: 26, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 60000}
story:
  - {at_ms: 14000, fault: {isolate: {target: n1, ms: 4000}}}
  - {at_ms: 14300, fault: {kill_daemon: {target: leader, back_ms: 300}}}
  - {at_ms: 15200, fault: {power_cut: {target: leader, ms: 8000}}}
  - {at_ms: 59000, expect: {leader: some, lost: 0, well: true}}
