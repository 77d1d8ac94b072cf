scenario: >-
  The synchronous standby loses power without closing its connections. The other replica replaces it and later takes over.
source: a power loss on real hosts, after which commits hung until wal_sender_timeout
cluster: {seed: 7, nodes: 5, witnesses: 2, silent_power_cuts: true, config: {ttl: 3, loop_wait: 1, retry_timeout: 1, synchronous_mode: true}, heal_at: 40000}
story:
  - {at_ms: 19000, expect: {leader: n0}}
  - {at_ms: 20000, fault: {power_cut: {target: n1, ms: 60000}}}
  - {at_ms: 27000, fault: {power_cut: {target: n0, ms: 60000}}}
  - {at_ms: 35000, expect: {leader: n2, lost: 0}}
