scenario: >-
  All hosts lose power while the primary has WAL that no standby has confirmed. The primary returns
  with another sort order, and a synchronous standby takes over.
source: a primary key that missed half of its rows after a switchover
cluster: {config: {ttl: 3, loop_wait: 1, retry_timeout: 1, primary_start_timeout: 5}, seed: 5, nodes: 3, heal_at: 60000}
story:
  - {at_ms: 14900, expect: {leader: n0, well: true}}
  - {at_ms: 15000, fault: {stall_streams: {ms: 900}}}
  - {at_ms: 15800, fault: {power_cut: {target: n0, ms: 5000}}}
  - {at_ms: 15800, fault: {power_cut: {target: n1, ms: 5000}}}
  - {at_ms: 15800, fault: {power_cut: {target: n2, ms: 5000}}}
  - {at_ms: 16000, fault: {upgrade_library: {target: n0}}}
  - {at_ms: 55000, expect: {leader: another, lost: 0}}
